// How a login by single sign-on is renewed and ends.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const http = require("node:http");
const path = require("node:path");
const { text } = require("node:stream/consumers");
const { after, before, beforeEach, describe, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { cluster, eventually } = require("./harness.cjs");
const { ID_TOKEN_SECONDS, listen, provider } = require("./provider.cjs");

const BRIEF_SESSION_MS = 8000;
const idTokenExpiry = () => sleep(1000 * (ID_TOKEN_SECONDS + 1));

describe("single sign-on", () => {
  let [idp, local, recon, hasBriefSessions] = [];

  /** A role's session lasts at least 15 minutes, so this proxy tells the console an earlier end. */
  const shorteningProxy = (gateway) =>
    listen((request, response) => {
      const forwarded = http.request(new URL(request.url, gateway), { method: request.method, headers: request.headers }, async (reply) => {
        const end = new Date(Date.now() + BRIEF_SESSION_MS).toISOString();
        const body = (await text(reply)).replace(/(?<=<Expiration>)[^<]*/, (real) => (hasBriefSessions ? end : real));
        response.writeHead(reply.statusCode).end(body);
      });
      request.pipe(forwarded);
    });

  before(async () => {
    idp = await provider();
    local = await cluster("sso", ["ozonide.s3.access.control=true"], ["--datanodes", "1"]);
    const Principal = { Federated: `arn:aws:iam:::oidc-provider/${idp.name}` };
    const Condition = { "ForAnyValue:StringEquals": { [`${idp.name}:groups`]: "staff" } };
    const trust = { Statement: { Effect: "Allow", Action: "sts:AssumeRoleWithWebIdentity", Principal, Condition } };
    const manifest = path.join(local.home, "team.json");
    fs.writeFileSync(manifest, JSON.stringify({ providers: { [idp.issuer]: { audiences: ["storage"] } }, roles: { staff: { trust } } }));
    await local.ozone("admin", "apply", manifest);

    const oidc = { issuer: idp.issuer, "client.id": "storage", roles: "staff", "admin.groups": "operators" };
    recon = await local.recon(
      ...Object.entries(oidc).map(([key, value]) => `ozonide.recon.oidc.${key}=${value}`),
      `ozone.s3g.http-address=${await shorteningProxy(local.s3)}`,
      "ozone.recon.http-address=127.0.0.1:0",
    );
  });
  beforeEach(() => {
    idp.reset();
    hasBriefSessions = false;
  });
  after(() => recon?.stop());

  /** Returns a function that requests an administrators' page, and gives its status. */
  async function logIn() {
    const redirect = new URL(recon.url).origin;
    const put = async (call, body) => {
      const response = await fetch(`${redirect}/console/sso/${call}`, { method: "PUT", body: JSON.stringify({ redirect, ...body }) });
      assert(response.ok, await response.clone().text());
      return response.json();
    };
    const { attempt, url } = await put("attempt");
    const { state, nonce: code } = Object.fromEntries(new URL(url).searchParams);
    const headers = { "X-Console-Session": (await put("session", { attempt, state, code })).token };
    const status = async (signal) => (await fetch(`${redirect}/console/users`, { headers, signal })).status;
    assert.equal(await status(), 200);
    return status;
  }

  test("an ID token for another audience, or of another client, is rejected", async () => {
    for (const claims of [{ aud: "other", azp: "storage" }, { azp: "other" }]) {
      idp.claims = claims;
      await assert.rejects(logIn(), /authorized party/);
    }
  });

  test("a user who leaves the administrators' group loses their pages, and with the role's group the login", async () => {
    const status = await logIn();
    idp.groups = ["staff"];
    await eventually(async () => assert.equal(await status(), 403));
    idp.groups = [];
    await eventually(async () => assert.equal(await status(), 401));
  });

  test("a login that was idle beyond its session does not survive the revocation of its role", async () => {
    hasBriefSessions = true;
    const status = await logIn();
    await local.ozone("admin", "role", "renew", "staff");
    await sleep(BRIEF_SESSION_MS);
    assert.equal(await status(), 401);
  });

  test("a request that is cancelled during a refresh does not end the login", async () => {
    const [status, cancellation] = [await logIn(), new AbortController()];
    idp.onRefresh = () => {
      cancellation.abort();
      return sleep(500);
    };
    await idTokenExpiry();
    await assert.rejects(status(cancellation.signal), { name: "AbortError" });
    assert.equal(await status(), 200);
  });

  test("if refreshes bring no ID token, the login ends with its session", async () => {
    hasBriefSessions = true;
    idp.omitsIdToken = true;
    const status = await logIn();
    await idTokenExpiry();
    assert.equal(await status(), 200);
    await sleep(BRIEF_SESSION_MS);
    assert.equal(await status(), 401);
  });
});
