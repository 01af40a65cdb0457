// A cluster with S3 access control, its ordinary users, and what they do on the data pages.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { createHash } = require("node:crypto");
const fs = require("node:fs");
const path = require("node:path");
const { cluster, launch, open, press } = require("./harness.cjs");

const READ_ZIP = `
import hashlib, json, sys, zipfile
with zipfile.ZipFile(sys.argv[1]) as archive:
    print(json.dumps([[it.filename, hashlib.sha256(archive.read(it)).hexdigest()] for it in archive.infolist()]))
`;

function team() {
  let browser;
  let local;
  const secrets = {};

  async function start(name, settings = []) {
    browser = await launch();
    local = await cluster(name, ["ozonide.s3.access.control=true", ...settings], ["--datanodes", "1"]);
    for (const user of ["alice", "bob", "carol"]) await addUser(user);
    return { browser, local };
  }

  /** Returns the secret. */
  async function addUser(user) {
    secrets[user] = (await local.ozone("admin", "user", "add", "--inherit", user, "-e")).match(/SECRET_ACCESS_KEY='?([^'\n]+)/)[1];
    return secrets[user];
  }

  async function logIn(page, user, secret = secrets[user]) {
    await page.getByLabel("Access key").fill(user);
    await page.getByLabel("Secret").fill(secret);
    await press(page, "Log in");
  }

  /** Opens a data page as `user`. */
  async function visit(t, user, query, expected, url = local.url) {
    const page = await open(t, browser, `${url}#/data?${new URLSearchParams(query)}`, expected);
    await logIn(page, user);
    await page.getByRole("button", { name: "Log out" }).waitFor();
    return page;
  }

  /** A function that sends S3 requests through the console as `user`. */
  async function client(user) {
    const body = JSON.stringify({ accessKey: user, secret: secrets[user] });
    const { token } = await (await fetch(`${local.url}console/s3/session`, { method: "PUT", body })).json();
    return (method, query, body, call = "request", headers = {}) =>
      fetch(`${local.url}console/s3/${call}?${new URLSearchParams(query)}`, {
        method,
        body,
        headers: { ...headers, "X-Console-Session": token },
      });
  }

  async function bucketOfAlice(bucket, objects) {
    const alice = await client("alice");
    assert.equal((await alice("PUT", { path: bucket })).status, 200);
    await fill(alice, bucket, objects);
    return alice;
  }

  return { start, stop: () => browser.close(), addUser, logIn, visit, client, bucketOfAlice };
}

async function fill(client, bucket, objects) {
  const left = Object.entries(objects).reverse();
  const work = async () => {
    for (let next = left.pop(); next; next = left.pop()) {
      assert.equal((await client("PUT", { path: `${bucket}/${next[0]}` }, next[1])).status, 200, next[0]);
    }
  };
  await Promise.all([work(), work(), work(), work()]);
}

/** The keys of up to 1,000 objects, or with `{ versions: "" }` and `{ uploads: "" }` of those. */
async function keysOf(client, bucket, query = {}) {
  const response = await client("GET", { path: bucket, "encoding-type": "url", ...query });
  assert.equal(response.status, 200);
  return [...(await response.text()).matchAll(/<Key>([^<]*)/g)].map(([, key]) => decodeURIComponent(key.replaceAll("+", " ")));
}

const choose = (page, files) => page.locator("input[type=file]").first().setInputFiles(files);
const transferred = (page, text) => page.getByRole("region", { name: "Transfers" }).getByText(text).first().waitFor();

/** Uploads, and waits until the page has been reloaded. */
async function upload(page, files) {
  // Until the folder has loaded, the heading is that of the previous page.
  await page.getByText("Upload files").waitFor();
  const shown = await page.getByRole("heading", { level: 1 }).elementHandle();
  await choose(page, files);
  await shown.waitForElementState("hidden");
}

async function download(page, scope = page, button = "Download") {
  const [saved] = await Promise.all([page.waitForEvent("download"), press(scope, button)]);
  const file = await saved.path();
  return { name: saved.suggestedFilename(), file, bytes: fs.readFileSync(file) };
}

/** Writes files, given by their paths, below `directory`. A path that ends with a slash is a directory. */
function writeTree(directory, files) {
  for (const [name, content] of Object.entries(files)) {
    fs.mkdirSync(path.join(directory, name.replace(/[^/]*$/, "")), { recursive: true });
    if (!name.endsWith("/")) fs.writeFileSync(path.join(directory, name), content);
  }
}

/** Checks, with Python's reader, that an archive has exactly these files. */
function assertZip(file, files) {
  const found = JSON.parse(execFileSync("python3", ["-c", READ_ZIP, file], { encoding: "utf8" }));
  const expected = Object.entries(files).map(([name, content]) => [name, createHash("sha256").update(content).digest("hex")]);
  assert.deepEqual(found.sort(), expected.sort());
}

module.exports = { assertZip, choose, download, fill, keysOf, team, transferred, upload, writeTree };
