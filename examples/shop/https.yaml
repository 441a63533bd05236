# Serves the shop at https://$DOMAIN, in place of port 8080. See ../../docs/guides/dns-and-https.md.
#   DOMAIN=shop.example.com skep deploy -c compose.yaml -c https.yaml
services:
  web:
    ports: !reset []
    x-skep:
      http: {host: "${DOMAIN:?set DOMAIN to the name of the shop}", certificate: acme}
