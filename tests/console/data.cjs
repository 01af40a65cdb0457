// The data pages as two users of a cluster with S3 access control use them.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const path = require("node:path");
const os = require("node:os");
const { after, before, describe, test } = require("node:test");
const { eventually, inspect, open, press, reported, rows, title } = require("./harness.cjs");
const { choose, download, team, transferred, upload } = require("./team.cjs");

const HOSTILE = "<img src=x onerror=alert(1)> a+b&c=%41#?é.html";
const SCRIPT = "<script>alert(1)</script>";

function masterKeys() {
  const file = path.join(os.tmpdir(), "master-keys");
  fs.writeFileSync(file, `first = ${"A".repeat(43)}=\n`, { mode: 0o600 });
  return file;
}

describe("the data pages", () => {
  const { start, stop, logIn, visit, client, bucketOfAlice } = team();
  let browser;
  let local;
  before(async () => {
    ({ browser, local } = await start("data", [`ozonide.s3.encryption.keys.file=${masterKeys()}`]));
  });
  after(stop);

  test("a user logs in, creates a bucket, uploads, previews, downloads and shares; names and content stay text", async (t) => {
    const page = await open(t, browser, `${local.url}#/data`, /status of 40[03]/);
    await logIn(page, "alice", "wrong");
    await reported(page, "the access key or the secret is wrong");
    await inspect(page, "data-login");
    await logIn(page, "alice");
    await page.getByLabel("Name of a new bucket").fill("Not valid");
    await press(page, "Create");
    await reported(page, "InvalidBucketName");
    await page.getByLabel("Name of a new bucket").fill("photos");
    await press(page, "Create");
    await title(page, "photos");

    await upload(page, [
      { name: HOSTILE, mimeType: "text/html", buffer: Buffer.from(SCRIPT) },
      // The preview goes by the name if the type says nothing.
      { name: "picture.png", mimeType: "application/octet-stream", buffer: await page.screenshot() },
      { name: "empty", mimeType: "text/plain", buffer: Buffer.alloc(0) },
    ]);
    await rows(page, "Objects", 3);
    await inspect(page, "data-folder");
    await page.getByRole("link", { name: HOSTILE }).click();
    await title(page, HOSTILE);
    assert.equal(await page.locator("pre").textContent(), SCRIPT);
    assert.equal(await page.locator("main img, main script").count(), 0);
    assert.equal(String((await download(page)).bytes), SCRIPT);

    await press(page, "Create link");
    const url = await page.getByLabel("Presigned URL").inputValue();
    assert.equal(await (await fetch(url)).text(), SCRIPT);
    assert.equal((await fetch(url.replace("Expires=3600", "Expires=3601"))).status, 403);

    await page.getByRole("link", { name: "photos" }).click();
    await page.getByRole("link", { name: "picture.png" }).click();
    await eventually(async () => assert.equal(await page.locator("img.preview").evaluate((image) => image.naturalWidth), 1280));
    await page.getByRole("link", { name: "Buckets" }).click();
    await page.getByRole("heading", { name: "Buckets of alice" }).waitFor();
    await inspect(page, "data-buckets");
  });

  test("a large file goes up in parts and comes back unchanged", async (t) => {
    const alice = await bucketOfAlice("large", {});
    const file = path.join(local.home, "large é.bin");
    const bytes = Buffer.alloc(2 ** 26 + 12_345, "a period of 23 letters.");
    fs.writeFileSync(file, bytes);
    const page = await visit(t, "alice", { bucket: "large", prefix: "a/b/" });
    await upload(page, file);
    assert.match((await alice("HEAD", { path: "large/a/b/large é.bin" })).headers.get("etag"), /-2"?$/);
    await page.getByRole("link", { name: "large é.bin" }).click();
    const saved = await download(page);
    assert.equal(saved.name, "large é.bin");
    assert(saved.bytes.equals(bytes));
  });

  test("a folder is paged and searched by prefix", async (t) => {
    const keys = Array.from({ length: 103 }, (_, n) => [`logs/day ${String(n).padStart(3, "0")}`, ""]);
    await bucketOfAlice("paged", Object.fromEntries(keys));
    const page = await visit(t, "alice", { bucket: "paged" });
    await page.getByRole("link", { name: "logs/" }).click();
    for (const view of ["Current", "With deleted"]) {
      await page.getByRole("link", { name: view }).click();
      await rows(page, "Objects", 100);
      await page.getByRole("link", { name: "Next" }).click();
      await rows(page, "Objects", 3);
    }
    await page.getByRole("searchbox").fill("day 05");
    await press(page, "Find");
    await rows(page, "Objects", 10);
  });

  test("an overwritten and deleted object is restored", async (t) => {
    const alice = await bucketOfAlice("versioned", {});
    const enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    assert.equal((await alice("PUT", { path: "versioned", versioning: "" }, enabled)).status, 200);
    const page = await visit(t, "alice", { bucket: "versioned" }, /status of 404/);
    for (const text of ["old", "newer"]) await upload(page, { name: HOSTILE, mimeType: "text/plain", buffer: Buffer.from(text) });
    assert.equal((await alice("DELETE", { path: `versioned/${HOSTILE}` })).status, 204);
    await page.getByRole("link", { name: "With deleted" }).click();
    await page.getByRole("row", { name: "Deleted" }).getByRole("link").click();
    await rows(page, "Versions", 3);
    const old = page.getByRole("row", { name: / 3 B / });
    assert.equal(String((await download(page, old)).bytes), "old");
    await press(old, "Restore");
    await rows(page, "Versions", 4);
    assert.match(await page.locator("tbody tr").first().textContent(), /Latest/);
    assert.equal(await page.locator("pre").textContent(), "old");
    await inspect(page, "data-object");
  });

  test("a restored version keeps its encryption", async (t) => {
    const alice = await bucketOfAlice("sealed", {});
    await alice("PUT", { path: "sealed", versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
    const rule =
      "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>";
    assert(
      (
        await alice(
          "PUT",
          { path: "sealed", encryption: "" },
          `<ServerSideEncryptionConfiguration>${rule}</ServerSideEncryptionConfiguration>`,
        )
      ).ok,
    );
    await alice("PUT", { path: "sealed/a" }, "old");
    await alice("DELETE", { path: "sealed", encryption: "" });
    await alice("PUT", { path: "sealed/a" }, "newer");
    const page = await visit(t, "alice", { bucket: "sealed", key: "a" });
    await press(page.getByRole("row", { name: / 3 B / }), "Restore");
    await rows(page, "Versions", 3);
    assert.equal((await alice("HEAD", { path: "sealed/a" })).headers.get("x-amz-server-side-encryption"), "aws:kms");
  });

  test("an owner sets versioning, lifecycle rules and the policy, and deletes an object", async (t) => {
    const alice = await bucketOfAlice("managed", { "logs/a": "a", "logs/b": "b" });
    const setting = async (name) => (await alice("GET", { path: "managed", [name]: "" })).text();
    const page = await visit(t, "alice", { bucket: "managed", prefix: "logs/" }, /status of 40[04]/);
    await press(page.getByRole("row", { name: /^Select a / }), "Delete");
    await rows(page, "Objects", 1);
    assert.equal((await alice("HEAD", { path: "managed/logs/a" })).status, 404);
    await eventually(() => assert.match(local.auditLog("s3g"), /user=alice .*op=MULTI_DELETE.*managed/));
    await eventually(() => assert.match(local.auditLog("om"), /user=alice .*op=DELETE_KEY.*logs\/a/));

    await page.getByRole("link", { name: "Bucket settings" }).click();
    await press(page, "Enable");
    await page.getByRole("button", { name: "Suspend" }).waitFor();
    for (const [count, kind, prefix] of [
      [1, "Delete objects", "<b>&logs/"],
      [2, "Abort incomplete uploads", ""],
    ]) {
      await page.getByLabel("New rule").selectOption(kind);
      await page.getByLabel("Prefix").fill(prefix);
      await page.getByLabel("After days").fill("30");
      await press(page, "Add rule");
      await rows(page, "Lifecycle rules", count);
    }
    await press(page, "Save policy");
    await page.getByRole("button", { name: "Remove policy" }).waitFor();
    assert.match(await setting("policy"), /arn:aws:s3:::managed/);
    await inspect(page, "data-settings");
    await press(page.getByRole("row", { name: "Delete objects after 30 days Prefix <b>&logs/" }), "Remove");
    await rows(page, "Lifecycle rules", 1);
    assert.match(await setting("lifecycle"), /^(?![\s\S]*<Expiration>)[\s\S]*<DaysAfterInitiation>30</);
    await page.getByLabel("Bucket policy").fill("{");
    await press(page, "Save policy");
    await reported(page, "MalformedPolicy");
    await press(page, "Remove policy");
    await page.getByText("The bucket has no policy.").waitFor();
  });

  test("a user can do only what the bucket's policy allows, and reads why", async (t) => {
    const alice = await bucketOfAlice("reports", { "shared/q1": "first quarter", "private/pay": "confidential" });
    const page = await visit(t, "bob", { bucket: "reports" }, /status of 403/);
    await page.getByText("Failed to list the objects: AccessDenied").waitFor();
    await choose(page, { name: "x", mimeType: "text/plain", buffer: Buffer.from("x") });
    await transferred(page, "Failed: AccessDenied");
    await inspect(page, "data-denied");

    const statement = (Effect, keys) => ({
      Effect,
      Principal: { AWS: "bob" },
      Action: "s3:GetObject",
      Resource: `arn:aws:s3:::reports/${keys}`,
    });
    const policy = JSON.stringify({ Version: "2012-10-17", Statement: [statement("Allow", "*"), statement("Deny", "private/*")] });
    assert((await alice("PUT", { path: "reports", policy: "" }, policy)).ok);
    const bob = await client("bob");
    await eventually(async () => assert.equal(await (await bob("GET", { path: "reports/shared/q1" })).text(), "first quarter"));
    const denied = { path: "reports/private/pay" };
    assert.equal((await bob("GET", denied)).status, 403);
    const { ticket } = await (await bob("POST", denied, undefined, "download")).json();
    assert.equal((await fetch(`${local.url}console/s3/download/${ticket}`)).status, 403);
    const { url } = await (await bob("POST", { ...denied, seconds: 60 }, undefined, "share")).json();
    assert.equal((await fetch(url)).status, 403);
  });

  test("a lifecycle rule that deletes versions is added only after a question", async (t) => {
    const alice = await bucketOfAlice("ruled", {});
    const page = await visit(t, "alice", { bucket: "ruled", settings: "1" }, /status of 404/);
    await page.getByLabel("New rule").selectOption("Delete noncurrent versions");
    await page.getByLabel("After days").fill("7");
    page.answer = () => false;
    await press(page, "Add rule");
    await eventually(() => assert.match(page.questions.join(), /all versions in ruled\/ .* 7 days/));
    assert.equal((await alice("GET", { path: "ruled", lifecycle: "" })).status, 404);
    page.answer = () => true;
    await press(page, "Add rule");
    await rows(page, "Lifecycle rules", 1);
  });

  test("a new lifecycle rule keeps the minimum object size of transitions", async (t) => {
    const [alice, header] = [await bucketOfAlice("sized", {}), "x-amz-transition-default-minimum-object-size"];
    const rule = "<Rule><Status>Enabled</Status><Filter/><Expiration><Days>9</Days></Expiration></Rule>";
    const query = { path: "sized", lifecycle: "" };
    const headers = { [header]: "varies_by_storage_class" };
    assert.equal((await alice("PUT", query, `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`, "request", headers)).status, 200);
    const page = await visit(t, "alice", { bucket: "sized", settings: "1" }, /status of 404/);
    await page.getByLabel("After days").fill("7");
    await press(page, "Add rule");
    await rows(page, "Lifecycle rules", 2);
    assert.equal((await alice("GET", query)).headers.get(header), headers[header]);
  });

  test("a policy with no-break spaces is rejected by the name of that character", async (t) => {
    await bucketOfAlice("pasted", {});
    const page = await visit(t, "alice", { bucket: "pasted", settings: "1" }, /status of 40[04]/);
    await page.getByLabel("Bucket policy").fill('{"Id": "\u00a0",\n\u00a0 "Statement": []}');
    await press(page, "Save policy");
    await reported(page, "line 2 has a no-break space (U+00A0)");
  });

  test("an owner grants and revokes access, and users find the buckets that they may use, with sizes", async (t) => {
    const alice = await bucketOfAlice("team", { "shared/q1": "first quarter", "private/pay": "confidential" });
    await bucketOfAlice("team-secret", {});
    const [bob, carol] = [await client("bob"), await client("carol")];
    const status = async (who, method, key) => (await who(method, { path: `team/${key}` }, method === "PUT" ? "x" : undefined)).status;
    const page = await visit(t, "alice", { bucket: "team", settings: "1" }, /status of 404/);
    for (const [user, level, folder] of [
      ["bob", "Read-only", "shared"],
      ["carol", "Read and write", ""],
    ]) {
      await page.getByLabel("User", { exact: true }).fill(user);
      await page.getByRole("combobox", { name: "Access" }).selectOption(level);
      await page.getByLabel("Folder").fill(folder);
      await press(page, "Grant");
      await page.getByRole("listitem").getByText(user).waitFor();
    }
    const requests = ["GET shared/q1", "GET private/pay", "PUT shared/new", "DELETE shared/new"].map((it) => it.split(" "));
    for (const [who, expected] of [
      [bob, [200, 403, 403, 403]],
      [carol, [200, 200, 200, 204]],
    ]) {
      for (const [at, request] of requests.entries()) assert.equal(await status(who, ...request), expected[at], request.join(" "));
    }

    const anonymous = `${(await (await alice("GET", {}, undefined, "endpoint")).json()).url}/team/private/pay`;
    assert.equal((await fetch(anonymous)).status, 403);
    await press(page, "Make public");
    await page.getByText("Anybody reads team/* without an access key.").waitFor();
    assert.equal(await (await fetch(anonymous)).text(), "confidential");
    await inspect(page, "data-access");
    await press(page, "Make private");
    await page.getByRole("button", { name: "Make public" }).waitFor();
    assert.equal((await fetch(anonymous)).status, 403);

    const ofCarol = await visit(t, "carol", { filter: "team" });
    await ofCarol.getByRole("row", { name: "team 25 B 2 " }).waitFor();
    await rows(ofCarol, "Buckets", 1);
    const ofBob = await visit(t, "bob", { filter: "team" }, /status of 403/);
    await ofBob.getByRole("row", { name: "team – – " }).waitFor();
    await rows(ofBob, "Buckets", 1);
    assert.doesNotMatch(await (await carol("GET", {})).text(), /<Name>/, "S3 clients get only their own buckets");

    await press(page.getByRole("listitem").filter({ hasText: "carol" }), "Revoke");
    await eventually(async () => assert.equal(await status(carol, "GET", "shared/q1"), 403));
    assert.equal(await status(bob, "GET", "shared/q1"), 200);
    await ofCarol.reload();
    await ofCarol.getByText("No bucket matches.").waitFor();

    const Statement = { Effect: "Allow", Principal: { CanonicalUser: "*" }, Action: "s3:GetObject", Resource: "arn:aws:s3:::team/*" };
    await alice("PUT", { path: "team", policy: "" }, JSON.stringify({ Statement }));
    await page.reload();
    await press(page, "Make private");
    await page.getByRole("button", { name: "Make public" }).waitFor();
    assert.equal((await fetch(anonymous)).status, 403);
  });

  test("Find filters the buckets, and opens a path", async (t) => {
    await bucketOfAlice("findings", { "shared/a": "a", "shared/b": "b", other: "" });
    const page = await visit(t, "alice", {});
    await page.getByRole("searchbox").fill("ndin");
    await press(page, "Find");
    await page.getByRole("link", { name: "findings" }).waitFor();
    await rows(page, "Buckets", 1);
    await page.getByRole("searchbox").fill("findings/shared/");
    await press(page, "Find");
    await title(page, "shared");
    await rows(page, "Objects", 2);
  });

  test("a link to a key with dots as folders works in a browser", async (t) => {
    const keys = ["./dot.txt", "d/../up.txt", "../out.txt"];
    const alice = await bucketOfAlice("dotted", Object.fromEntries([...keys, ".."].map((key) => [key, key])));
    const share = (key) => alice("POST", { path: `dotted/${key}`, seconds: 60 }, undefined, "share");
    const tab = await browser.newPage();
    t.after(() => tab.close());
    for (const key of keys) assert.equal(await (await tab.goto((await (await share(key)).json()).url)).text(), key);
    assert.match(await (await share("..")).text(), /a browser cannot open a link/);
  });

  test("without a leader of the Ozone Managers, a page says so", async (t) => {
    await bucketOfAlice("leaderless", { "folder/a": "a" });
    const page = await visit(t, "alice", { bucket: "leaderless" }, /status of 50[34]/);
    await rows(page, "Objects", 1);
    await local.ozone("local", "stop", "om1");
    try {
      await page.getByRole("link", { name: "folder/" }).click();
      await page.getByText(/^Failed to list the objects: .*timed out; the Ozone Manager may have no leader/).waitFor();
    } finally {
      await local.ozone("local", "start", "om1");
    }
    await press(page, "Find");
    await page.getByRole("link", { name: "a", exact: true }).waitFor();
  });

  test("another site cannot act for a visitor, an object is never rendered, and a logout ends the session", async (t) => {
    const alice = await bucketOfAlice("guarded", { "page.html": SCRIPT });
    const page = await visit(t, "alice", {});
    assert.deepEqual(await page.context().cookies(), []);
    const call = `${local.url}console/s3/request?path=guarded/page.html`;
    for (const method of ["GET", "POST", "PUT", "DELETE"]) assert.equal((await fetch(call, { method })).status, 401, method);
    const asked = { Origin: "http://foreign.example", "Access-Control-Request-Method": "PUT" };
    assert.equal((await fetch(call, { method: "OPTIONS", headers: asked })).headers.get("access-control-allow-origin"), null);

    const { ticket } = await (await alice("POST", { path: "guarded/page.html" }, undefined, "download")).json();
    const { headers } = await fetch(`${local.url}console/s3/download/${ticket}`);
    const found = ["content-type", "content-security-policy", "x-content-type-options", "content-disposition"].map((name) =>
      headers.get(name),
    );
    assert.deepEqual(found, ["application/octet-stream", "sandbox", "nosniff", "attachment; filename*=UTF-8''page.html"]);
    assert.equal((await alice("DELETE", {}, undefined, "session")).status, 204);
    assert.equal((await fetch(`${local.url}console/s3/download/${ticket}`)).status, 403);

    const session = { headers: { "X-Console-Session": await page.evaluate(() => localStorage.getItem("ozonide.session")) } };
    assert.equal((await fetch(call, session)).status, 200);
    await press(page, "Log out");
    await title(page, "Log in");
    assert.equal((await fetch(call, session)).status, 401);
  });
});
