// The pages of volumes and users as an administrator uses them.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const os = require("node:os");
const { after, before, describe, test } = require("node:test");
const { cluster, eventually, follow, inspect, launch, open, press, reported, rows, title } = require("./harness.cjs");

const ADMIN = os.userInfo().username;
const MARKUP = "<img src=x onerror=alert(1)>";
const KIB = 1024;
const FILES = {
  "warehouse/sales/2025/q4.parquet": 2400,
  "warehouse/sales/2026/q1.parquet": 900,
  "warehouse/clicks/part-0.orc": 1700,
  "warehouse/customers/all.parquet": 800,
  [`warehouse/${MARKUP}/x`]: 600,
  "warehouse/README.md": 120,
  "scratch/model.bin": 1500,
};

describe("an administrator", () => {
  let browser;
  let local;
  const secrets = {};

  before(async () => {
    browser = await launch();
    local = await cluster("admin", ["ozonide.s3.access.control=true"], ["--datanodes", "1"]);
    for (const user of [ADMIN, "alice"]) {
      secrets[user] = (await local.ozone("admin", "user", "add", "--inherit", user, "-e")).match(/SECRET_ACCESS_KEY='?([^'\n]+)/)[1];
    }
    await local.ozone("sh", "volume", "create", "/analytics", "--space-quota", "1TB");
    for (const bucket of ["warehouse", "scratch"]) {
      await local.ozone("sh", "bucket", "create", `/analytics/${bucket}`, "--space-quota", "2GB");
    }
    for (const [name, size] of Object.entries(FILES)) await local.put(`/analytics/${name}`, size * KIB);
    await local.ozone("sh", "bucket", "create", "/s3v/reports", "--user", "alice", "--layout", "OBJECT_STORE");
    await local.put("/s3v/reports/private/pay", 1100 * KIB);
  });
  after(() => browser.close());

  async function session(user) {
    const body = JSON.stringify({ accessKey: user, secret: secrets[user] });
    const response = await fetch(`${local.url}console/s3/session`, { method: "PUT", body });
    return { "X-Console-Session": (await response.json()).token };
  }

  async function visit(t, place, expected = /status of 401/) {
    const page = await open(t, browser, `${local.url}#/${place}`, expected);
    await title(page, "Log in");
    await page.getByLabel("Access key", { exact: true }).fill(ADMIN);
    await page.getByLabel("Secret").fill(secrets[ADMIN]);
    await press(page, "Log in");
    await page.getByRole("button", { name: "Log out" }).waitFor();
    return page;
  }
  const link = (page, name) => page.getByRole("main").getByRole("link", { name, exact: true }).first().click();

  test("finds what takes the space, and restores a folder from a snapshot", async (t) => {
    const page = await visit(t, "volumes");
    await page.getByRole("row", { name: /^analytics 7.83 MiB 88% 7 1 TiB/ }).waitFor();
    await link(page, "analytics");
    await page.getByRole("row", { name: /^warehouse 6.37 MiB 81% 6 0% of 2 GiB/ }).waitFor();
    await inspect(page, "volume");
    await page.locator(".treemap a", { hasText: "warehouse" }).click();
    await page.getByRole("row", { name: `${MARKUP}/ 600 KiB` }).waitFor();
    assert.equal(await page.locator("main img").count(), 0);
    const area = (name) =>
      page
        .locator(".treemap a", { hasText: name })
        .locator("rect")
        .evaluate((it) => it.getBBox().width * it.getBBox().height);
    assert(Math.abs((await area("sales/")) / (await area("clicks/")) - 3300 / 1700) < 0.02);
    await inspect(page, "bucket");

    await link(page, "sales/");
    await title(page, "sales");
    await link(page, "Snapshots");
    await page.getByLabel("Name (optional)").fill("monday");
    await press(page, "Take snapshot");
    await rows(page, "snapshots", 1);
    await inspect(page, "snapshots");
    await local.ozone("fs", "-rm", "-r", "-skipTrash", "/analytics/warehouse/sales/202?", "/analytics/warehouse/clicks");
    await link(page, "monday");
    await page.getByRole("link", { name: "2025/" }).waitFor();
    await page.goto(`${local.url}#/volumes?path=/analytics/warehouse/.snapshot/monday/sales/2026/q1.parquet`);
    await title(page, "q1.parquet");
    await press(page, "Restore");
    await reported(page, /^Restored \d+ /);
    const live = await local.ozone("fs", "-ls", "-R", "/analytics/warehouse");
    assert(live.includes("q1.parquet") && !live.includes("q4.parquet"), live);
    await page.goto(`${local.url}#/volumes?path=/analytics/warehouse/sales/&view=snapshots`);
    // Otherwise the report of the first restore would stay.
    await page.reload();
    await rows(page, "snapshots", 1);
    await press(page, "Restore");
    await reported(page, /^Restored \d+ /);
    const listing = await local.ozone("fs", "-ls", "-R", "/analytics/warehouse");
    assert(listing.includes("q4.parquet") && !listing.includes("clicks"), listing);
    await press(page, "Delete");
    await page.getByText("There are no snapshots.").waitFor();
  });

  test("sees block volumes", async (t) => {
    await local.ozone("disk", "create", "/analytics/scratch/web", "--size", "10GB");
    await local.ozone("disk", "snapshot", "/analytics/scratch/web", "base");
    const page = await visit(t, "volumes?path=/analytics/scratch&view=disks");
    await page.getByRole("row", { name: /^web Idle base 10 GiB/ }).waitFor();
    await inspect(page, "block-volumes");
  });

  test("opens, downloads and resumes a file outside the S3 volume, for as long as the login lasts", async (t) => {
    const page = await visit(t, "volumes?path=/analytics/warehouse");
    await page.getByRole("cell").getByRole("link", { name: "README.md" }).click();
    await title(page, "README.md");
    assert.equal(await page.locator("pre").textContent(), "x".repeat(64 * KIB));
    await inspect(page, "file");
    const [saved] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
    assert.equal(saved.suggestedFilename(), "README.md");
    assert.equal(fs.readFileSync(await saved.path(), "utf8"), "x".repeat(120 * KIB));

    const etag = (await fetch(saved.url(), { method: "HEAD" })).headers.get("etag");
    const resume = async () => {
      const response = await fetch(saved.url(), { headers: { Range: `bytes=${119 * KIB}-`, "If-Range": etag } });
      return [response.status, response.headers.get("content-range"), (await response.arrayBuffer()).byteLength];
    };
    assert.deepEqual(await resume(), [206, `bytes ${119 * KIB}-${120 * KIB - 1}/${120 * KIB}`, KIB]);
    await local.put("/analytics/warehouse/README.md", 120 * KIB);
    assert.deepEqual(await resume(), [200, null, 120 * KIB]);
    await press(page, "Log out");
    await title(page, "Log in");
    assert.equal((await resume())[0], 403);
  });

  test("sees other users' buckets, and sets the quota of their own", async (t) => {
    const page = await visit(t, "volumes", /status of 40[14]/);
    await follow(page, "Data");
    await page.getByRole("group", { name: "Other buckets" }).getByRole("row", { name: "reports alice 1.07 MiB" }).waitFor();
    await page.getByLabel("Name of a new bucket").fill("limited");
    await press(page, "Create");
    await link(page, "Bucket settings");
    const quota = async () => {
      const { quotaInBytes, quotaInNamespace } = JSON.parse(await local.ozone("sh", "bucket", "info", "/s3v/limited"));
      return [quotaInBytes, quotaInNamespace];
    };
    await page.getByLabel("Space (GiB)").fill("1.5");
    await page.getByLabel("Names").fill("100");
    await press(page, "Set quota");
    await page.getByText("0 B used of 1.5 GiB").waitFor();
    assert.deepEqual(await quota(), [1.5 * 2 ** 30, 100]);
    await inspect(page, "data-quota");
    await page.getByLabel("Names").fill("");
    await press(page, "Set quota");
    await page.getByText("without a limit").waitFor();
    assert.deepEqual(await quota(), [1.5 * 2 ** 30, -1]);
    await follow(page, "Data");
    await page.getByRole("row", { name: "limited 0 B 0 0% of 1.5 GiB" }).waitFor();
    await inspect(page, "data-all-buckets");
  });

  test("cannot add a user whose name no request can carry", async (t) => {
    const page = await visit(t, "users", /status of 40[01]/);
    for (const name of ["Zoë", "a,b"]) {
      await page.getByLabel("Name of a new user").fill(name);
      await press(page, "Add");
      await reported(page, "ASCII");
      assert(!(await local.ozone("admin", "user", "list")).includes(name));
    }
  });

  test("attaches ready-made policies", async (t) => {
    secrets.dora = (await local.ozone("admin", "user", "add", "dora", "-e")).match(/SECRET_ACCESS_KEY='?([^'\n]+)/)[1];
    t.after(() => local.ozone("admin", "user", "remove", "dora"));
    const page = await visit(t, "users?user=dora");
    await press(page, "Attach policy");
    await page.getByRole("heading", { name: "Policy read-only" }).waitFor();
    await page.getByLabel("Bucket", { exact: true }).fill("reports");
    await page.getByRole("combobox", { name: /^Access/ }).selectOption("Read and write");
    await page.getByLabel("Folder", { exact: true }).fill("in box/");
    await press(page, "Attach policy");
    await page.getByRole("heading", { name: "Policy read-write@reports" }).waitFor();
    const headers = await session("dora");
    const send = (method, query) => fetch(`${local.url}console/s3/request?${new URLSearchParams(query)}`, { method, headers });
    const status = async (method, key) => (await send(method, { path: `reports/${key}` })).status;
    const found = [await status("HEAD", "private/pay"), await status("DELETE", "private/pay"), await status("DELETE", "in box/x")];
    assert.deepEqual(found, [200, 403, 204]);
    assert.match(await (await send("GET", { "x-ozonide-shared": "" })).text(), /<Name>reports</);
  });

  test("adds a user, denies them a folder and reads why", async (t) => {
    const page = await visit(t, "users", /status of 40[01]/);
    await page.getByLabel("Name of a new user").fill("bob");
    await press(page, "Add");
    secrets.bob = await page.getByLabel("New secret").inputValue();
    await press(page, "Close");
    await link(page, "bob");
    await page.getByLabel("Name of a group").fill("analysts");
    await press(page, "Join");
    await link(page, "analysts");
    await title(page, "Group analysts");
    async function attach(name, Effect, keys) {
      const Statement = { Effect, Action: "s3:GetObject", Resource: `arn:aws:s3:::reports/${keys}` };
      await page.getByLabel("Document of a new policy").fill(JSON.stringify({ Statement }));
      await page.getByLabel("Name of the policy").fill(name);
      await press(page, "Attach");
    }
    await attach("reads", "Perhaps", "*");
    await reported(page, "Failed to save the policy");
    await attach("reads", "Allow", "*");
    await page.getByRole("heading", { name: "Policy reads" }).waitFor();
    await inspect(page, "group");
    await link(page, "bob");
    await title(page, "bob");
    await attach("no-pay", "Deny", "private/*");
    await page.getByRole("heading", { name: "Policy no-pay" }).waitFor();

    await page.getByLabel("Bucket and key").fill("reports/private/pay");
    await press(page, "Check");
    await page.locator(".decision", { hasText: /Denied.*user policy no-pay denies it.*group policy analysts\/reads allows it/ }).waitFor();
    await inspect(page, "user");
    const read = await fetch(`${local.url}console/s3/request?path=reports/private/pay`, { headers: await session("bob") });
    assert.equal(read.status, 403);
    await follow(page, "Users");
    await rows(page, "users", 3);
    await inspect(page, "users");

    await page.goto(`${local.url}#/volumes?path=/s3v/reports`);
    await link(page, "Who may read");
    await page.getByRole("row", { name: "bob Partly" }).waitFor();
    await page.goto(`${local.url}#/volumes?path=/s3v/reports/private&view=readers`);
    await page.getByRole("row", { name: "bob Denied" }).waitFor();
    await page.getByRole("row", { name: "alice Allowed the user owns the bucket" }).waitFor();
    await page.getByRole("row", { name: "Anonymous clients Denied" }).waitFor();
    await inspect(page, "readers");

    await link(page, "bob");
    await press(page, "Remove user");
    await rows(page, "users", 2);
    for (const op of [
      "GET_S3_SECRET {accessId=bob}",
      "SET_USER_POLICY {accessId=bob, group=[^,]+, change=join}",
      "SET_USER_POLICY {(accessId|group)=[^,]+, policy=[^,]+, change=set}",
      "DELETE_USER {user=bob}",
    ]) {
      await eventually(() => assert.match(local.auditLog("om"), new RegExp(`user=${ADMIN} .*op=${op} .*SUCCESS`)));
    }
  });

  test("is the only one who gets past S3 access control, and no other site acts for them", async () => {
    const [alice, admin] = [await session("alice"), await session(ADMIN)];
    const status = async (call, headers, more) => (await fetch(local.url + call, { headers, ...more })).status;
    for (const call of [
      "conf",
      "jmx",
      "console/roles",
      "console/keys?user=alice",
      "console/users",
      "console/volumes",
      "console/conversions",
      "console/container-keys/1",
      "api/v1/keys/listKeys?startPrefix=/s3v/reports",
    ]) {
      assert.deepEqual([await status(call, {}), await status(call, alice), await status(call, admin)], [401, 403, 200], call);
    }
    const body = JSON.stringify({ change: "renewSecret", user: ADMIN });
    assert.equal(await status("console/users", alice, { method: "PUT", body }), 403);
    for (const call of ["console/file?path=/s3v/reports/private/pay", "console/quota?path=/s3v/reports"]) {
      const put = { method: "PUT", body: "{}" };
      assert.deepEqual(
        [await status(call, {}, put), await status(call, alice, put), await status(call, admin, put)],
        [401, 403, 200],
        call,
      );
    }
    for (const call of ["console/users", "console/snapshots?path=/s3v/reports"]) {
      assert.equal(await status(call, admin, { method: "POST", body }), 405);
      const headers = { Origin: "http://foreign.example", "Access-Control-Request-Method": "PUT" };
      assert.equal((await fetch(local.url + call, { method: "OPTIONS", headers })).headers.get("access-control-allow-origin"), null);
    }
  });
});
