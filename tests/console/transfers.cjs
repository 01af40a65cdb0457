// Uploads and downloads that meet errors.

const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const path = require("node:path");
const { after, before, describe, test } = require("node:test");
const { eventually, inspect, press, reported, rows } = require("./harness.cjs");
const { choose, download, fill, keysOf, team, transferred, upload, writeTree } = require("./team.cjs");

const MIB = 2 ** 20;
const text = (name, content) => ({ name, mimeType: "text/plain", buffer: Buffer.from(content) });

describe("transfers", () => {
  const { start, stop, visit, bucketOfAlice } = team();
  let local;
  let large;
  const content = Buffer.alloc(72 * MIB, "a period of 23 letters.");
  before(async () => {
    ({ local } = await start("transfers", ["ozone.scm.block.size=16MB"]));
    large = path.join(local.home, "large.bin");
    fs.writeFileSync(large, content);
  });
  after(stop);

  /** The address of a proxy to the console. `intercept` may serve a request itself, and then returns true. */
  async function proxy(t, intercept) {
    const server = http.createServer((request, response) => {
      const forward = (receive = (answer) => answer.pipe(response)) => {
        const sent = http.request(new URL(request.url, local.url), { method: request.method, headers: request.headers }, (answer) => {
          response.writeHead(answer.statusCode, answer.headers);
          receive(answer);
        });
        request.on("error", () => sent.destroy()).pipe(sent.on("error", () => response.destroy()));
      };
      if (!intercept(request, response, forward)) forward();
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    return `http://127.0.0.1:${server.address().port}/`;
  }

  /** Starts to upload the large file, and returns once its second part hangs in a proxy. */
  async function stalledUpload(t, bucket, expected) {
    const alice = await bucketOfAlice(bucket, {});
    const held = [];
    const url = await proxy(t, (request) => request.url.includes("partNumber=2") && held.push(request) === 1);
    const page = await visit(t, "alice", { bucket }, expected, url);
    await choose(page, large);
    await eventually(() => assert.equal(held.length, 1));
    assert.deepEqual(await keysOf(alice, bucket, { uploads: "" }), ["large.bin"]);
    return { alice, page, part: held[0] };
  }

  async function assertNoParts(alice, bucket) {
    await eventually(async () => {
      assert.deepEqual(await keysOf(alice, bucket, { uploads: "" }), []);
      assert.equal(JSON.parse(await local.ozone("sh", "bucket", "info", `/s3v/${bucket}`)).usedBytes, 0);
    });
  }

  test("an upload continues with its part after the browser was offline", async (t) => {
    const { alice, page, part } = await stalledUpload(t, "offline", /net::ERR_/);
    await page.context().setOffline(true);
    const failure = page.waitForEvent("requestfailed");
    part.socket.destroy();
    await failure;
    await page.getByText(/Waiting for the network|Upload failed/).waitFor();
    await page.context().setOffline(false);
    await eventually(async () => assert.deepEqual(await keysOf(alice, "offline"), ["large.bin"]));
    assert(Buffer.from(await (await alice("GET", { path: "offline/large.bin" })).arrayBuffer()).equals(content));
    assert.deepEqual(await keysOf(alice, "offline", { uploads: "" }), []);
  });

  test("a cancelled upload leaves no parts, also if the browser is offline then", async (t) => {
    const { alice, page } = await stalledUpload(t, "cancelled", /net::ERR_/);
    await inspect(page, "transfers-running");
    await page.context().setOffline(true);
    await press(page, "Cancel cancelled/large.bin");
    await transferred(page, "Cancelling…");
    await page.context().setOffline(false);
    await transferred(page, "0 of 1 done, 1 cancelled");
    await assertNoParts(alice, "cancelled");
    assert.deepEqual(await keysOf(alice, "cancelled"), []);
  });

  test("a logout and a closed page leave no parts", async (t) => {
    const first = await stalledUpload(t, "logout");
    await press(first.page, "Log out");
    await assertNoParts(first.alice, "logout");
    const second = await stalledUpload(t, "closed");
    second.page.removeAllListeners("dialog").on("dialog", (dialog) => dialog.accept());
    await second.page.goto("about:blank");
    await assertNoParts(second.alice, "closed");
  });

  test("the settings list the incomplete uploads of any client, and abort them", async (t) => {
    const alice = await bucketOfAlice("leftover", {});
    const [, uploadId] = (await (await alice("POST", { path: "leftover/a b+c", uploads: "" })).text()).match(/<UploadId>([^<]+)/);
    assert.equal((await alice("PUT", { path: "leftover/a b+c", uploadId, partNumber: 1 }, "part")).status, 200);
    const page = await visit(t, "alice", { bucket: "leftover", settings: "1" }, /status of 404/);
    await press(page.getByRole("row", { name: "a b+c" }), "Abort");
    await reported(page, "Aborted the upload.");
    await assertNoParts(alice, "leftover");
  });

  test("a file that exceeds the quota is named, does not stop the others, and can be retried", async (t) => {
    const alice = await bucketOfAlice("tight", {});
    await local.ozone("sh", "bucket", "setquota", "/s3v/tight", "--space-quota", "50MB");
    const directory = path.join(local.home, "three");
    const files = { "1.txt": "first", "2.bin": content.subarray(0, 60 * MIB), "3.txt": "third" };
    writeTree(directory, files);
    const page = await visit(t, "alice", { bucket: "tight" }, /status of 40[03]/);
    await choose(
      page,
      Object.keys(files).map((name) => path.join(directory, name)),
    );
    await eventually(async () => assert.deepEqual(await keysOf(alice, "tight"), ["1.txt", "3.txt"]));
    await rows(page, "Objects", 2);
    await page
      .getByRole("listitem")
      .filter({ hasText: "tight/2.bin" })
      .getByText(/^Failed: QuotaExceeded/)
      .waitFor();
    await inspect(page, "transfers-failed");
    await local.ozone("sh", "bucket", "clrquota", "/s3v/tight", "--space-quota");
    await press(page, "Retry failed");
    await transferred(page, "3 of 3 done");
    await rows(page, "Objects", 3);
  });

  test("one question covers all files that exist, and declining it uploads the others", async (t) => {
    const alice = await bucketOfAlice("twice", { a: "old", b: "old", cc: "old" });
    const page = await visit(t, "alice", { bucket: "twice" });
    const stored = () => Promise.all(["a", "b", "c"].map(async (key) => (await alice("GET", { path: `twice/${key}` })).text()));
    page.answer = () => false;
    await upload(page, [text("a", "new"), text("b", "new"), text("c", "new")]);
    assert.deepEqual(page.questions, ["2 files exist, such as a. Replace them? Cancel uploads only the others."]);
    assert.deepEqual(await stored(), ["old", "old", "new"]);
    page.answer = () => true;
    await upload(page, text("a", "new"));
    assert.deepEqual(await stored(), ["new", "old", "new"]);
  });

  test("a proxy's error page becomes one sentence", async (t) => {
    await bucketOfAlice("proxied", {});
    const url = await proxy(t, (request, response) => {
      if (request.method !== "PUT" || !request.url.includes("path=")) return false;
      return response.writeHead(413, { "Content-Type": "text/html" }).end("<html>\r\n<h1>413 Request Entity Too Large</h1><hr></html>");
    });
    const page = await visit(t, "alice", { bucket: "proxied" }, /status of 413/, url);
    await choose(page, text("a", "a"));
    await page.getByText("a proxy rejected the request as too large").waitFor();
    assert.doesNotMatch(await page.locator("body").textContent(), /<h1>/);
  });

  test("the browser resumes a download that was cut off, but never with another object's bytes", async (t) => {
    const data = randomBytes(4 * MIB);
    const alice = await bucketOfAlice("resumed", { file: data });
    const requests = [];
    const url = await proxy(t, (request, response, forward) => {
      if (!request.url.includes("/download/") || requests.push(request) > 1) return false;
      forward(async (answer) => response.write(Buffer.concat(await answer.toArray()).subarray(0, MIB), () => response.socket.end()));
      return true;
    });
    const page = await visit(t, "alice", { bucket: "resumed", key: "file" }, undefined, url);
    assert((await download(page)).bytes.equals(data));
    const { range, "if-range": etag } = requests[1].headers;
    assert.match(range, /^bytes=[1-9]\d*-$/);

    await fill(alice, "resumed", { file: randomBytes(4 * MIB) });
    const again = await fetch(new URL(requests[1].url, local.url), { headers: { Range: range, "If-Range": etag } });
    assert.deepEqual([again.status, (await again.arrayBuffer()).byteLength], [200, 4 * MIB]);
  });

  test("the console reads an archive's objects only as fast as the browser saves them, and stops when it is cancelled", async (t) => {
    const alice = await bucketOfAlice("slow", { "f/a": content, "f/b": "last" });
    const url = await proxy(t, (request, response, forward) => {
      if (!request.url.includes("/download/")) return false;
      forward((answer) => {
        answer.once("data", (chunk) => answer.pause() && response.write(chunk));
        t.after(() => answer.destroy());
      });
      return true;
    });
    const page = await visit(t, "alice", { bucket: "slow" }, undefined, url);
    const [issued] = await Promise.all([page.waitForResponse(/s3\/archive\?$/), press(page, "Download")]);
    const { ticket, bytes } = await issued.json();
    const progress = async () => (await alice("GET", {}, undefined, `archive/${ticket}`)).json();
    let sent = -1;
    await eventually(async () => {
      const before = sent;
      sent = (await progress()).sentBytes;
      assert(sent > 0 && sent === before);
    });
    assert(sent < bytes / 2, `${sent} bytes`);
    await press(page, "Cancel all");
    await transferred(page, "1 cancelled");
    assert.equal((await fetch(`${local.url}console/s3/download/${ticket}`)).status, 403);
  });
});
