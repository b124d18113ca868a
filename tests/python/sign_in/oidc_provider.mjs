// An OpenID provider for tests, built on npm's oidc-provider. It authenticates everyone as one user
// in the group `staff`. By default, the library serves groups and names only at userinfo.
// Usage: node oidc_provider.mjs PORT REDIRECT_URL CLIENT_SECRET CLIENT_AUTH_METHOD
import http from "node:http";
import Provider from "oidc-provider";

const [port, redirect, secret, method] = process.argv.slice(2);
const user = { sub: "00u1", email: "ada@example.com", email_verified: true, groups: ["staff"] };

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [
    {
      client_id: "tide",
      client_secret: secret,
      redirect_uris: [redirect],
      token_endpoint_auth_method: method,
    },
  ],
  clientAuthMethods: [method],
  claims: { openid: ["sub"], email: ["email", "email_verified"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  findAccount: (_context, accountId) => ({ accountId, claims: () => user }),
});

async function signIn(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: user.sub, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId: user.sub }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

const serve = provider.callback();
http
  .createServer((request, response) =>
    (request.url.startsWith("/interaction/") ? signIn : serve)(request, response),
  )
  .listen(port, "127.0.0.1");
