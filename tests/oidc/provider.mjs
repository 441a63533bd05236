// npm's oidc-provider with the public client "skep". It accepts any password.
//   node provider.mjs PACKAGE_DIRECTORY IP PORT [REDIRECT_URI...]
// The working directory has the TLS certificate, key.json, and accounts.json, which tests change.
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";

const [packages, ip, port, ...redirectUris] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(`${packages}/`).resolve("oidc-provider"));
const readJson = (name) => JSON.parse(readFileSync(name));

const provider = new Provider(`https://${ip}:${port}`, {
  clients: [
    {
      client_id: "skep",
      application_type: "native",
      token_endpoint_auth_method: "none",
      redirect_uris: ["http://127.0.0.1/callback", ...redirectUris],
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
    },
  ],
  claims: { profile: ["preferred_username"], email: ["email"], groups: ["groups"] },
  conformIdTokenClaims: process.env.THIN_TOKENS === "True", // only /userinfo has these claims
  cookies: { keys: ["test"] },
  features: { deviceFlow: { enabled: true } },
  jwks: { keys: [readJson("key.json")] },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, ...readJson("accounts.json")[id] }),
  }),
});

// Clients poll every five seconds unless the provider names an interval.
provider.use(async (context, next) => {
  await next();
  if (context.body?.device_code) context.body.interval = 1;
});

const tls = { cert: readFileSync("server.pem"), key: readFileSync("server-key.pem") };
createServer(tls, provider.callback()).listen(port, ip, () => console.log("ready"));
