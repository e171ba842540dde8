// oidc-provider on loopback, with one Ed25519 key. It has no login page: the test says who is there.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const { Provider } = await import(pathToFileURL(createRequire(`${process.env.TOOLS}/`).resolve("oidc-provider")));

/** Sent as it is, the provider would decode it to something else (RFC 6749 section 2.3.1). */
export const SECRET = "hunter2+a%2Fb:c&d=e f";

export class TestProvider {
  /** Who logs in next: `{user}`, or `{error, error_description}`. */
  outcome;
  /** How many logins the provider has decided. */
  decisions = 0;
  lastIdToken;
  #server;

  constructor(port, redirect_uris) {
    this.port = port;
    this.issuer = `http://127.0.0.1:${port}`;
    const key = generateKeyPairSync("ed25519").privateKey.export({ format: "jwk" });
    const groups = ["team-payments"];
    const resource = { scope: "", audience: "kafka", accessTokenFormat: "jwt", jwt: { sign: { alg: "Ed25519" } } };
    const provider = new Provider(this.issuer, {
      jwks: { keys: [{ ...key, alg: "Ed25519" }] },
      cookies: { keys: [randomUUID()] },
      clientDefaults: { id_token_signed_response_alg: "Ed25519" },
      clientAuthMethods: ["client_secret_basic"],
      clients: [
        { client_id: "console", client_secret: SECRET, redirect_uris, grant_types: ["authorization_code"] },
        { client_id: "billing", client_secret: SECRET, response_types: [], grant_types: ["client_credentials"] },
      ],
      pkce: { required: () => true },
      claims: { openid: ["sub", "groups"], profile: ["name"], email: ["email"] },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups }) }),
      extraTokenClaims: () => ({ groups }),
      features: {
        // These pages, and the default page of an error, load fonts from another host.
        devInteractions: { enabled: false },
        rpInitiatedLogout: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          defaultResource: (_, client) => (client.clientId === "billing" ? "urn:kafka" : undefined),
          getResourceServerInfo: () => resource,
        },
      },
      renderError: (context, error) => void (context.body = error),
      ttl: Object.fromEntries(
        ["AccessToken", "ClientCredentials", "Grant", "IdToken", "Interaction", "Session"].map((it) => [it, 600]),
      ),
    });
    provider.on("grant.success", ({ body }) => (this.lastIdToken = body.id_token ?? this.lastIdToken));
    const serve = provider.callback();
    this.#server = createServer((request, response) => {
      if (request.url.startsWith("/interaction/")) return this.#decide(provider, request, response);
      // Without the cookie of its session, the provider asks at every login.
      if (request.url.startsWith("/auth?")) delete request.headers.cookie;
      serve(request, response);
    });
  }

  async #decide(provider, request, response) {
    this.decisions += 1;
    const { user: accountId } = this.outcome;
    if (accountId === undefined) return provider.interactionFinished(request, response, this.outcome);
    const grant = new provider.Grant({ accountId, clientId: "console" });
    grant.addOIDCScope("openid profile email");
    const result = { login: { accountId }, consent: { grantId: await grant.save() } };
    await provider.interactionFinished(request, response, result);
  }

  async start() {
    await once(this.#server.listen(this.port, "127.0.0.1"), "listening");
  }

  async stop() {
    if (!this.#server.listening) return;
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await closed;
  }
}
