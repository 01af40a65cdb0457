// Logins, the pages that they open, and access keys.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const { after, before, describe, test } = require("node:test");
const { cluster, eventually, follow, inspect, launch, open, press, reported, rows, title } = require("./harness.cjs");

const REJECTIONS = /status of 40[134]/;
const tabs = (page) => page.getByRole("navigation").getByRole("link").allTextContents();

describe("with access control", () => {
  let browser;
  let local;
  before(async () => {
    browser = await launch();
    local = await cluster(
      "login",
      ["ozonide.s3.access.control=true", `ozone.administrators=${os.userInfo().username},boss`, "ozone.readonly.administrators=watcher"],
      ["--datanodes", "1"],
    );
  });
  after(() => browser.close());

  const add = async (...words) => [...(await local.ozone("admin", ...words, "-e")).matchAll(/='([^']+)/g)].map((match) => match[1]);

  async function visit(t, [accessKey, secret]) {
    const page = await open(t, browser, local.url, REJECTIONS);
    await page.getByLabel("Access key", { exact: true }).fill(accessKey);
    await page.getByLabel("Secret").fill(secret);
    await press(page, "Log in");
    await page.getByRole("button", { name: "Log out" }).waitFor();
    return page;
  }

  async function status(page, call) {
    const headers = { "X-Console-Session": await page.evaluate(() => localStorage.getItem("ozonide.session")) };
    return (await fetch(`${local.url}console/${call}`, { headers })).status;
  }

  test("a user lands on their data, and rotates their key", async (t) => {
    const first = await visit(t, await add("user", "add", "ann"));
    await title(first, "Data");
    assert.equal(await first.locator("#user").textContent(), "ann");
    await follow(first, "Access keys");
    await first.getByLabel("Description").fill("<b>laptop</b>");
    await press(first, "Create access key");
    const key = [await first.getByLabel("New access key").inputValue(), await first.getByLabel("New secret").inputValue()];
    await first.getByRole("row", { name: `${key[0]} <b>laptop</b> Active` }).waitFor();
    await inspect(first, "keys");

    const second = await visit(t, key);
    await second.getByRole("heading", { name: "Buckets of ann" }).waitFor();
    await follow(second, "Access keys");
    await press(second.getByRole("row", { name: /^ann / }), "Disable");
    await second.getByRole("row", { name: "ann Disabled" }).waitFor();
    await press(first, "Create access key");
    await title(first, "Log in");
    await rows(second, "Access keys", 2);
    await local.ozone("admin", "user", "remove", "ann");
    await eventually(async () => assert.equal(await status(second, "s3/request"), 401));
    await follow(second, "Data");
    await title(second, "Log in");
  });

  test("a new secret leaves the screen when another tab logs out, and the form says what a limited key cannot do", async (t) => {
    const first = await visit(t, await add("user", "add", "eva"));
    await follow(first, "Access keys");
    await first.getByText("It cannot create or rotate keys").waitFor();
    await press(first, "Create access key");
    await first.getByLabel("New secret").waitFor();
    const second = await first.context().newPage();
    await second.goto(local.url);
    await press(second, "Log out");
    await first.getByLabel("New secret").waitFor({ state: "detached" });
  });

  test("the settings of a bucket show who has access by a policy of their own", async (t) => {
    await add("user", "add", "fay");
    const policy = path.join(local.home, "folder.json");
    fs.writeFileSync(
      policy,
      JSON.stringify({ Statement: { Effect: "Allow", Action: "s3:PutObject", Resource: "arn:aws:s3:::sha*/in/*" } }),
    );
    await local.ozone("admin", "policy", "set", "fay", "inbox", policy);
    const name = os.userInfo().username;
    await local.ozone("sh", "bucket", "create", "/s3v/shared");
    const page = await visit(t, await add("user", "add", "--inherit", name));
    await page.goto(`${local.url}#/data?bucket=shared&settings=1`);
    await page.getByText("fay changes sha*/in/*, by the policy inbox").waitFor();
  });

  test("an ordinary user gets no operators' pages, and a read-only administrator only those", async (t) => {
    const page = await visit(t, await add("user", "add", "dan"));
    await title(page, "Data");
    assert.deepEqual(await tabs(page), ["Data", "Access keys"]);
    for (const call of ["cluster", "activity", "../api/v1/datanodes", "users"]) assert.equal(await status(page, call), 403, call);
    await page.goto(`${local.url}#/datanodes`);
    await title(page, "Access denied");
    await press(page, "Log out");
    await title(page, "Log in");
    assert.deepEqual(await tabs(page), []);
    assert.equal((await fetch(`${local.url}api/v1/datanodes`)).status, 401);

    const watcher = await add("user", "add", "watcher");
    const ofWatcher = await visit(t, watcher);
    assert.deepEqual([await status(ofWatcher, "cluster"), await status(ofWatcher, "users")], [200, 403]);

    const open = await local.recon("ozonide.recon.anonymous.enabled=true", "ozone.recon.http-address=127.0.0.1:0");
    assert.equal((await fetch(`${open.url}api/v1/datanodes`)).status, 200);
    await open.stop();

    const closed = await local.recon("ozone.recon.http-address=127.0.0.1:0");
    t.after(closed.stop);
    const body = JSON.stringify({ accessKey: watcher[0], secret: watcher[1] });
    const { token } = await (await fetch(`${closed.url}console/s3/session`, { method: "PUT", body })).json();
    const state = async (headers) => (await fetch(`${closed.url}api/v1/datanodes`, { headers })).status;
    assert.deepEqual([await state({}), await state({ "X-Console-Session": token })], [401, 200]);
    await local.ozone("admin", "user", "remove", "watcher");
    await eventually(async () => assert.equal(await state({ "X-Console-Session": token }), 401));
  });

  test("an administrator's key with an expiry or a policy opens only the data", async (t) => {
    const plain = await add("user", "add", "--inherit", "boss");
    const policy = path.join(local.home, "reads.json");
    fs.writeFileSync(policy, JSON.stringify({ Statement: { Effect: "Allow", Action: "s3:ListAllMyBuckets", Resource: "*" } }));
    for (const limit of [`--policy=${policy}`, "--expires=1d"]) {
      const page = await visit(t, await add("access-key", "add", "-u", "boss", limit));
      await title(page, "Data");
      assert(!(await tabs(page)).some((tab) => ["Volumes", "Users", "Access keys"].includes(tab)));
      for (const call of ["users", "volumes", "own-keys"]) assert.equal(await status(page, call), 403, call);
    }
    assert.equal(await status(await visit(t, await add("access-key", "add", "-u", "boss")), "users"), 200);

    const page = await visit(t, plain);
    await follow(page, "Users");
    await page.getByText("New role", { exact: true }).click();
    const Statement = { Effect: "Allow", Principal: { AWS: "boss" }, Action: "sts:AssumeRole" };
    await page.getByLabel("Trust policy of a new role").fill(JSON.stringify({ Statement }));
    await page.getByLabel("Name of a new role").fill("reader");
    await press(page, "Add role");
    await title(page, "Role reader");
    await press(page, "Attach policy");
    await page.getByRole("heading", { name: "Policy read-only" }).waitFor();
    await local.ozone("sh", "bucket", "create", "/s3v/reports", "--user", "boss");
    await page.getByLabel("Bucket and key").fill("reports/a");
    await press(page, "Check");
    await page.locator(".decision", { hasText: "Allowed a policy of the role allows it" }).waitFor();
    await inspect(page, "role");
    await press(page, "Remove role");
    await reported(page, "Removed reader.");
  });
});

test("without access control, every page opens without a login, and a login takes nothing away", async (t) => {
  const [browser, local] = [await launch(), await cluster("open", [], ["--datanodes", "1"])];
  const page = await open(t, browser, `${local.url}#/data`, REJECTIONS);
  t.after(() => browser.close());
  await page.getByLabel("Name of a new bucket").fill("photos");
  await press(page, "Create");
  await page.getByRole("link", { name: "Bucket settings" }).click();
  await page.getByText("Anybody who reaches the gateway").waitFor();
  assert.equal(await page.getByLabel("Bucket policy").count(), 0);

  const body = JSON.stringify({ accessKey: "any", secret: "any" });
  const { token } = await (await fetch(`${local.url}console/s3/session`, { method: "PUT", body })).json();
  assert.equal((await fetch(`${local.url}console/users`, { headers: { "X-Console-Session": token } })).status, 200);
  // What a form of another site can send.
  assert.equal((await fetch(`${local.url}console/s3/request?path=photos&delete`, { method: "POST", body: "<Delete/>" })).status, 401);
});
