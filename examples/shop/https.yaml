# Serves the shop at https://$DOMAIN, in place of port 8080. See ../../docs/guides/dns-and-https.md.
services:
  web:
    ports: !reset []
    x-skep:
      http: {host: "${DOMAIN:?set DOMAIN to the name of the shop}", certificate: acme}
