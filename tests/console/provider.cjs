// An OpenID Connect provider whose behaviour a test can change. It accepts any code, and takes it for the nonce.

const crypto = require("node:crypto");
const { once } = require("node:events");
const http = require("node:http");
const { text } = require("node:stream/consumers");

const ID_TOKEN_SECONDS = 2;
const encoded = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

async function listen(respond) {
  const server = http.createServer(respond).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return `127.0.0.1:${server.address().port}`;
}

async function provider() {
  const { publicKey, privateKey } = crypto.generateKeyPairSync("ed25519");
  const refreshTokens = new Set();
  const state = {
    reset: () => Object.assign(state, { groups: ["staff", "operators"], claims: {}, omitsIdToken: false, onRefresh: async () => {} }),
  };

  function idToken(nonce) {
    const exp = Math.ceil(Date.now() / 1000) + ID_TOKEN_SECONDS;
    const claims = { iss: state.issuer, aud: "storage", sub: "ann", exp, nonce, groups: state.groups, ...state.claims };
    const signed = `${encoded({ alg: "EdDSA" })}.${encoded(claims)}`;
    return `${signed}.${crypto.sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
  }

  /** Each refresh token works once. */
  async function grant(form) {
    const isRefresh = form.has("refresh_token");
    if (isRefresh && !refreshTokens.delete(form.get("refresh_token"))) return { error: "invalid_grant" };
    if (isRefresh) await state.onRefresh();
    const refresh_token = crypto.randomUUID();
    refreshTokens.add(refresh_token);
    return { access_token: "unused", refresh_token, id_token: isRefresh && state.omitsIdToken ? undefined : idToken(form.get("code")) };
  }

  state.name = await listen(async (request, response) => {
    const { issuer } = state;
    const documents = {
      "/.well-known/openid-configuration": { issuer, jwks_uri: `${issuer}/keys`, authorization_endpoint: issuer, token_endpoint: issuer },
      "/keys": { keys: [publicKey.export({ format: "jwk" })] },
    };
    const body = documents[request.url] ?? (await grant(new URLSearchParams(await text(request))));
    response.writeHead(body.error ? 400 : 200, { "Content-Type": "application/json" }).end(JSON.stringify(body));
  });
  state.issuer = `http://${state.name}`;
  return state.reset();
}

module.exports = { ID_TOKEN_SECONDS, listen, provider };
