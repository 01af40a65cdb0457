// Folders, deletion, archives and previews on the data pages.

const assert = require("node:assert/strict");
const path = require("node:path");
const { after, before, describe, test } = require("node:test");
const { gzipSync } = require("node:zlib");
const { eventually, inspect, press, reported, rows, title } = require("./harness.cjs");
const { assertZip, download, fill, keysOf, team, transferred, upload, writeTree } = require("./team.cjs");

const VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const SCRIPT = "<script>alert(1)</script>";

describe("the file manager", () => {
  const { start, stop, visit, client, bucketOfAlice } = team();
  let browser;
  let local;
  before(async () => {
    ({ browser, local } = await start("files"));
  });
  after(stop);

  const select = (page, name) => page.getByRole("checkbox", { name: `Select ${name}`, exact: true }).check();
  const rowOf = (page, name) => page.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) });
  const statement = (Effect, Action, Resource) => ({ Effect, Principal: { AWS: "bob" }, Action, Resource: `arn:aws:s3:::${Resource}` });
  const allowBob = async (alice, bucket, ...Statement) =>
    assert((await alice("PUT", { path: bucket, policy: "" }, JSON.stringify({ Version: "2012-10-17", Statement }))).ok);

  for (const layout of ["OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"]) {
    test(`folders are created, dropped, zipped and deleted in a bucket of the layout ${layout}`, async (t) => {
      const bucket = layout.toLowerCase().replaceAll("_", "-");
      await local.ozone("sh", "bucket", "create", `/s3v/${bucket}`, "--user", "alice", "--layout", layout);
      const [alice, page] = [await client("alice"), await visit(t, "alice", { bucket })];
      await page.getByLabel("Name of a new folder").fill("a/../b");
      await press(page, "Create folder");
      await reported(page, "no part of its name may be");
      await page.getByLabel("Name of a new folder").fill("new & é");
      await press(page, "Create folder");
      await page.getByRole("link", { name: "new & é/" }).click();
      await page.getByText("There are no objects here.").waitFor();

      const many = Array.from({ length: 120 }, (_, n) => [`tree/many/${n}`, String(n)]);
      const files = { "loose.txt": "loose", "tree/a/b/c.txt": "deep", "tree/void/": "", ...Object.fromEntries(many) };
      const source = path.join(local.home, bucket);
      writeTree(source, files);
      const data = { items: [], files: ["loose.txt", "tree"].map((name) => path.join(source, name)), dragOperationsMask: 1 };
      const session = await page.context().newCDPSession(page);
      for (const type of ["dragEnter", "dragOver", "drop"]) await session.send("Input.dispatchDragEvent", { type, x: 600, y: 300, data });
      await transferred(page, "123 of 123 done");
      await rows(page, "Objects", 2);

      await page.getByRole("link", { name: bucket }).click();
      const saved = await download(page, rowOf(page, "new & é/"));
      assert.equal(saved.name, "new & é.zip");
      const marker = layout === "OBJECT_STORE" ? [["", ""]] : [];
      assertZip(saved.file, Object.fromEntries([...marker, ...Object.entries(files)].map(([name, text]) => [`new & é/${name}`, text])));
      await press(rowOf(page, "new & é/"), "Delete");
      await reported(page, /^Deleted \d+ objects/);
      await page.getByText("There are no objects here.").waitFor();
      assert.deepEqual(await keysOf(alice, bucket, { delimiter: "/" }), []);
    });
  }

  test("one question deletes 230 objects", async (t) => {
    const keys = Array.from({ length: 230 }, (_, n) => [`logs/day ${n}`, ""]);
    const alice = await bucketOfAlice("bulk", { ...Object.fromEntries(keys), "logs/": "", "logs/keep": "", "logs.txt": "" });
    const page = await visit(t, "alice", { bucket: "bulk", prefix: "logs/", filter: "day" });
    await page.getByLabel("Select all pages").check();
    await page.getByText("All pages selected").waitFor();
    await press(page, "Delete selected");
    await reported(page, "Deleted 230 objects.");
    assert.deepEqual(
      page.questions.map((text) => text.split("\n")[0]),
      ["Delete 230 objects (0 B)?"],
    );
    assert.deepEqual(await keysOf(alice, "bulk"), ["logs.txt", "logs/", "logs/keep"]);
  });

  test("a deletion takes exactly what the user has confirmed", async (t) => {
    const odd = ["d/ spaced ", "d/line\r\nbreak", "d/<&>\u0001", "d/../up", "d//twice"].map((key) => [key, "odd"]);
    const others = { a2: "", "d.txt": "", "d2/x": "", up: "", "d/spaced": "" };
    const alice = await bucketOfAlice("exact", { a: "a", "d/replaced": "old", ...Object.fromEntries(odd), ...others });
    const page = await visit(t, "alice", { bucket: "exact" });
    await select(page, "a");
    await select(page, "d/");
    await inspect(page, "data-selection");
    const before = await keysOf(alice, "exact");
    page.answer = () => false;
    await press(page, "Delete selected");
    await eventually(() => assert.match(page.questions.join(), /^Delete 8 objects \(19 B\)\?\n\nexact\/d\/\nexact\/a\n/));
    await page.locator("form[aria-busy]").waitFor({ state: "detached" });
    assert.deepEqual(await keysOf(alice, "exact"), before);

    page.answer = () => fill(alice, "exact", { "d/added": "new", "d/replaced": "new" }).then(() => true);
    await press(page, "Delete selected");
    await reported(page, "deleted 7 of 8 objects. d/replaced stays: it was changed after the question");
    assert.deepEqual(await keysOf(alice, "exact"), ["a2", "d.txt", "d/added", "d/replaced", "d2/x", "up"]);
  });

  test("a user who may delete but not read deletes what is allowed, and reads what stays", async (t) => {
    const alice = await bucketOfAlice("blind", { a: "a", b: "b", held: "c" });
    const allowed = [statement("Allow", "s3:ListBucket", "blind"), statement("Allow", "s3:DeleteObject", "blind/*")];
    await allowBob(alice, "blind", ...allowed, statement("Deny", "s3:DeleteObject", "blind/held"));
    const page = await visit(t, "bob", { bucket: "blind" });
    await select(page, "all");
    page.answer = () => fill(alice, "blind", { b: "replaced" }).then(() => true);
    await press(page, "Delete selected");
    await reported(page, /deleted 1 of 3 objects. \w+ stays: AccessDenied/);
    await rows(page, "Objects", 2);
    assert.deepEqual(await keysOf(alice, "blind"), ["b", "held"]);
  });

  test("a deleted folder can be opened and restored under With deleted", async (t) => {
    const alice = await bucketOfAlice("history", {});
    await alice("PUT", { path: "history", versioning: "" }, VERSIONING);
    for (const text of ["old", "new"]) await fill(alice, "history", { "gone/a": text, "gone/deep/b": text, "gone/kept": text });
    for (const key of ["a", "deep/b"]) await alice("DELETE", { path: `history/gone/${key}` });
    const page = await visit(t, "alice", { bucket: "history", deleted: "1" });
    await page.getByRole("link", { name: "gone/" }).click();
    await page.getByRole("row", { name: "a Deleted" }).waitFor();
    await page.goBack();
    await press(page.getByRole("row", { name: "gone/" }), "Restore");
    await page.getByText("Restored 2 objects.").waitFor();
    for (const key of ["a", "deep/b"]) assert.equal(await (await alice("GET", { path: `history/gone/${key}` })).text(), "new");
  });

  test("old versions, all versions and buckets are deleted", async (t) => {
    const alice = await bucketOfAlice("aged", { a: "unversioned" });
    await bucketOfAlice("aged-empty", {});
    await alice("PUT", { path: "aged", versioning: "" }, VERSIONING);
    for (const text of ["1", "22", "333"]) await fill(alice, "aged", { a: text, ab: text, "f/b": text });
    const versions = async () => (await keysOf(alice, "aged", { versions: "" })).join(" ");
    const page = await visit(t, "alice", { bucket: "aged", key: "a" }, /status of 40[49]/);
    await press(page.getByRole("row", { name: / 2 B / }), "Delete");
    await rows(page, "Versions", 3);
    await press(page, "Delete old versions");
    await rows(page, "Versions", 1);
    assert.equal(await versions(), "a ab ab ab f/b f/b f/b");
    assert.equal(await (await alice("GET", { path: "aged/a" })).text(), "333");

    await page.getByRole("link", { name: "aged" }).click();
    await page.getByRole("link", { name: "With deleted" }).click();
    await page.getByRole("button", { name: "Delete all versions" }).waitFor();
    await select(page, "f/");
    await press(page, "Delete all versions");
    await rows(page, "Objects", 2);
    assert.equal(await versions(), "a ab ab ab");

    await page.goto(`${local.url}#/data?filter=aged`);
    await page.getByRole("link", { name: "aged-empty" }).waitFor();
    await select(page, "all");
    await press(page, "Delete selected");
    await reported(page, "deleted 1 of 2. aged is not empty");
    await rows(page, "Buckets", 1);
    await page.goto(`${local.url}#/data?bucket=aged&settings=1`);
    await press(page, "Empty bucket");
    await reported(page, "Deleted 4 versions.");
    await press(page, "Delete bucket");
    await title(page, "Data");
    assert.equal((await alice("HEAD", { path: "aged" })).status, 404);
  });

  test("what changes while a question is open is neither deleted nor replaced", async (t) => {
    const alice = await bucketOfAlice("racing", { plain: "old" });
    await alice("PUT", { path: "racing", versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
    await fill(alice, "racing", { undeleted: "only version" });
    const versionId = (await alice("DELETE", { path: "racing/undeleted" })).headers.get("x-amz-version-id");
    const page = await visit(t, "alice", { bucket: "racing", deleted: "1" }, /status of 412|ERR_FAILED/);
    page.answer = async () => (await alice("DELETE", { path: "racing/undeleted", versionId })).ok;
    await select(page, "undeleted");
    await page.getByRole("button", { name: /old versions/ }).click();
    await reported(page, "undeleted stays");

    await page.getByRole("link", { name: "plain", exact: true }).click();
    await title(page, "plain");
    page.answer = async () => (await alice("PUT", { path: "racing/plain" }, "new")).ok;
    await press(page, "Delete");
    await reported(page, "it was changed");

    await page.getByRole("link", { name: "racing" }).click();
    await title(page, "racing");
    // The first attempt of each is lost: one before it arrives, and one after it has succeeded.
    const lost = (name, meanwhile) =>
      page.route(new RegExp(`path=racing%2F${name}`), (route) => meanwhile().then(() => route.abort()), { times: 1 });
    await lost("own", () => fill(alice, "racing", { own: "mine" }));
    await page
      .locator("input[type=file]")
      .first()
      .setInputFiles({ name: "own", mimeType: "text/plain", buffer: Buffer.from("mine") });
    await transferred(page, /^1 of 1 done$/);
    await page.getByRole("link", { name: "own", exact: true }).waitFor();
    await lost("late", () => fill(alice, "racing", { late: "first!" }));
    await page
      .locator("input[type=file]")
      .first()
      .setInputFiles({ name: "late", mimeType: "text/plain", buffer: Buffer.from("second") });
    await transferred(page, "an object of this name exists");
    const read = async (key) => (await alice("GET", { path: `racing/${key}` })).text();
    assert.deepEqual(await Promise.all(["undeleted", "plain", "late"].map(read)), ["only version", "new", "first!"]);
  });

  test("a bucket without versioning is emptied", async (t) => {
    const alice = await bucketOfAlice("plain", { a: "a", "d/b": "b" });
    const page = await visit(t, "alice", { bucket: "plain", settings: "1" }, /status of 404/);
    await press(page, "Empty bucket");
    await reported(page, "Deleted 2 versions.");
    assert.deepEqual(await keysOf(alice, "plain"), []);
  });

  test("Object Lock is enabled, and a locked version keeps its delete marker", async (t) => {
    const alice = await bucketOfAlice("locked", { free: "older than the lock" });
    const page = await visit(t, "alice", { bucket: "locked", settings: "1" }, /status of 404/);
    await page.getByLabel("Default retention").selectOption("Compliance");
    await page.getByLabel("Days of retention").fill("2");
    await press(page, "Enable Object Lock");
    await page.getByText("New versions are retained for 2 days.").waitFor();
    assert.match(page.questions[0], /nobody can delete a new version/);
    await fill(alice, "locked", { contract: "signed" });
    await alice("DELETE", { path: "locked/contract" });
    await press(page, "Empty bucket");
    await reported(page, /deleted 1 of 3 versions. contract stays: /);
    assert.deepEqual(await keysOf(alice, "locked", { versions: "" }), ["contract", "contract"]);
  });

  test("no key leaves an archive, or replaces another in it", async (t) => {
    const keys = ["../x", "/root", "a\\..\\b", "C:/c", "file", "file/below", "__/x", "slash/"];
    await bucketOfAlice("escaping", { ...Object.fromEntries(keys.map((key) => [`in/${key}`, key])), "in.txt": "outside" });
    const page = await visit(t, "alice", { bucket: "escaping", prefix: "in/" });
    await select(page, "all");
    const saved = await download(page, page, "Download selected");
    const names = ["__/x (2)", "_/root", "a_.._b", "C_/c", "file (2)", "file/below", "__/x", "slash/_"];
    assertZip(saved.file, Object.fromEntries(names.map((name, at) => [name, keys[at]])));
    await transferred(page, "Downloaded");
  });

  test("no name in an archive is the same file as another on macOS", async (t) => {
    const keys = ["README", "Readme", "cafe\u0301", "caf\u00e9", "\u202etxt.exe"];
    await bucketOfAlice("cased", Object.fromEntries(keys.map((key) => [key, key])));
    const page = await visit(t, "alice", { bucket: "cased" });
    await select(page, "all");
    const names = ["README", "Readme (2)", "cafe\u0301", "caf\u00e9 (2)", "_txt.exe"];
    assertZip((await download(page, page, "Download selected")).file, Object.fromEntries(names.map((name, at) => [name, keys[at]])));
  });

  test("a backslash stays in the name of an uploaded file", async (t) => {
    const [alice, source] = [await bucketOfAlice("slashed", {}), path.join(local.home, "picked")];
    writeTree(source, { "back\\slash": "a", "sub/plain": "b" });
    const page = await visit(t, "alice", { bucket: "slashed" });
    await page.locator("input[webkitdirectory]").setInputFiles(source);
    await transferred(page, "2 of 2 done");
    assert.deepEqual(await keysOf(alice, "slashed"), ["picked/back\\slash", "picked/sub/plain"]);
  });

  test("invisible characters in a name are spelled out", async (t) => {
    const family = "👩\u200d👧";
    const shown = {
      "a\r": "a⟨U+000D⟩",
      "b\n": "b⟨U+000A⟩",
      "c\u200d": "c⟨U+200D⟩",
      "\u202etxt.exe": "⟨U+202E⟩txt.exe",
      "\ufeffd": "⟨U+FEFF⟩d",
    };
    await bucketOfAlice("hidden", Object.fromEntries([...Object.keys(shown), family].map((key) => [key, "x"])));
    const page = await visit(t, "alice", { bucket: "hidden" });
    await rows(page, "Objects", 6);
    assert.deepEqual((await page.locator("a.name").allTextContents()).sort(), [...Object.values(shown), family].sort());
    await inspect(page, "data-invisible");
    await page.getByRole("link", { name: "txt.exe" }).click();
    await title(page, "⟨U+202E⟩txt.exe");
    await press(page, "Delete");
    await reported(page, "Deleted the object.");
    assert.match(page.questions[0], /^Delete hidden\/⟨U\+202E⟩txt.exe\?/);
  });

  test("an archive with an unreadable object fails in the browser, and the page says why", async (t) => {
    const alice = await bucketOfAlice("partly", { "f/a": Buffer.alloc(2 ** 20), "f/b": "secret", "f/c": "c" });
    const allowed = [statement("Allow", "s3:ListBucket", "partly"), statement("Allow", "s3:GetObject", "partly/*")];
    await allowBob(alice, "partly", ...allowed, statement("Deny", "s3:GetObject", "partly/f/b"));
    const page = await visit(t, "bob", { bucket: "partly" });
    const [saved] = await Promise.all([page.waitForEvent("download"), press(rowOf(page, "f/"), "Download")]);
    assert.notEqual(await saved.failure(), null);
    await transferred(page, "Failed: failed to read f/b: AccessDenied");

    const [response, chunks] = [await fetch(saved.url()), []];
    await assert.rejects(async () => {
      for await (const chunk of response.body) chunks.push(chunk);
    });
    const received = Buffer.concat(chunks);
    assert(received.length < Number(response.headers.get("content-length")));
    assert(!received.includes("PK\u0001\u0002") && !received.includes("PK\u0005\u0006"), "it has a directory");
  });

  test("an object shows its metadata, and its tags are changed", async (t) => {
    const alice = await bucketOfAlice("tagged", {});
    await alice("PUT", { path: "tagged/note.txt", "x-amz-meta-author": "Zoë <b>", "x-amz-tagging": "old=1&kept=2" }, "text");
    const page = await visit(t, "alice", { bucket: "tagged", key: "note.txt" });
    await page.locator("dd").getByText("Zoë <b>").waitFor();
    await page.getByPlaceholder("Tag").fill("cost center");
    await page.getByPlaceholder("Value").fill("é=1");
    await press(page, "Set tag");
    await page.getByText("cost center = é=1").waitFor();
    await press(page.getByRole("listitem").filter({ hasText: "old = 1" }), "Remove");
    await page.getByText("old = 1").waitFor({ state: "detached" });
    const stored = await (await alice("GET", { path: "tagged/note.txt", tagging: "" })).text();
    assert.deepEqual([...stored.matchAll(/<Key>(.*?)<\/Key><Value>(.*?)</g)].map((it) => `${it[1]}:${it[2]}`).sort(), [
      "cost center:é=1",
      "kept:2",
    ]);
    await inspect(page, "data-tags");
  });

  /** Stores an object with headers that the console does not send. */
  async function store(alice, bucket, key, headers, body) {
    const Statement = { Effect: "Allow", Principal: "*", Action: "s3:PutObject", Resource: `arn:aws:s3:::${bucket}/*` };
    await alice("PUT", { path: bucket, policy: "" }, JSON.stringify({ Statement }));
    const { url } = await (await alice("POST", { path: `${bucket}/${key}`, seconds: 1 }, undefined, "share")).json();
    assert.equal((await fetch(url.split("?")[0], { method: "PUT", headers, body })).status, 200);
  }

  test("a Word document has no preview", async (t) => {
    const alice = await bucketOfAlice("office", {});
    await store(
      alice,
      "office",
      "a.docx",
      { "Content-Type": "application/vnd.openxmlformats-officedocument.wordprocessingml.document" },
      "PK",
    );
    const page = await visit(t, "alice", { bucket: "office", key: "a.docx" });
    await page.getByText("There is a preview only for").waitFor();
  });

  test("previews and downloads honor the encoding and the character set", async (t) => {
    const alice = await bucketOfAlice("encoded", {});
    const text = JSON.stringify(Array.from({ length: 60_000 }, (_, n) => (n * n) % 999_983));
    const zipped = { "Content-Type": "application/json", "Content-Encoding": "gzip" };
    assert(gzipSync(text).length > 2 ** 16);
    for (const key of ["data.json", "data.json.gz"]) await store(alice, "encoded", key, zipped, gzipSync(text));
    await store(alice, "encoded", "latin.txt", { "Content-Type": "text/plain; charset=iso-8859-1" }, Buffer.from("Grüße", "latin1"));
    const page = await visit(t, "alice", { bucket: "encoded", key: "data.json" });
    assert((await page.locator("pre").textContent()) === text.slice(0, 2 ** 16), "the preview is not the text");
    assert(String((await download(page)).bytes) === text, "the download is not the text");
    await page.goto(`${local.url}#/data?bucket=encoded&key=data.json.gz`);
    await title(page, "data.json.gz");
    assert((await download(page)).bytes.equals(gzipSync(text)));
    await page.goto(`${local.url}#/data?bucket=encoded&key=latin.txt`);
    await title(page, "latin.txt");
    assert.equal(await page.locator("pre").textContent(), "Grüße");
  });

  test("an archive decompresses what a download does, and keeps whatever is not one gzip member", async (t) => {
    const alice = await bucketOfAlice("gzipped", {});
    const text = JSON.stringify(Array.from({ length: 300_000 }, (_, n) => (n * n) % 999_983));
    const twice = Buffer.concat([gzipSync("one"), gzipSync("two")]);
    const kept = { "data.gz": gzipSync(text), twice, cut: gzipSync(text).subarray(0, 99), plain: "text", void: "" };
    for (const [key, body] of Object.entries({ ...kept, "page.json": gzipSync(text), empty: gzipSync("") })) {
      await store(alice, "gzipped", key, { "Content-Encoding": "gzip" }, body);
    }
    const page = await visit(t, "alice", { bucket: "gzipped" });
    await select(page, "all");
    assertZip((await download(page, page, "Download selected")).file, { ...kept, "page.json": text, empty: "" });
  });

  test("a PDF and a video are shown, and a web page that claims to be one does not run", async (t) => {
    await bucketOfAlice("media", {});
    const studio = await browser.newPage();
    await studio.setContent("<h1>Annual report</h1><canvas width=320 height=180></canvas>");
    const pdf = await studio.pdf();
    const video = await studio.evaluate(async () => {
      const canvas = document.querySelector("canvas");
      const recorder = new MediaRecorder(canvas.captureStream(), { mimeType: "video/webm;codecs=vp8" });
      const chunks = [];
      recorder.ondataavailable = ({ data }) => chunks.push(data);
      recorder.start(50);
      for (let frame = 0; new Blob(chunks).size < 2000; frame++) {
        Object.assign(canvas.getContext("2d"), { fillStyle: `hsl(${frame * 9} 60% 50%)` }).fillRect(frame % 300, 0, 320, 180);
        await new Promise(requestAnimationFrame);
      }
      return [...new Uint8Array(await new Blob(chunks).arrayBuffer())];
    });
    await studio.close();
    const page = await visit(t, "alice", { bucket: "media" });
    await upload(page, [
      { name: "report.pdf", mimeType: "application/pdf", buffer: pdf },
      { name: "clip.webm", mimeType: "video/webm", buffer: Buffer.from(video) },
      { name: "page.pdf", mimeType: "application/pdf", buffer: Buffer.from(SCRIPT) },
      { name: "page.mp4", mimeType: "video/mp4", buffer: Buffer.from(SCRIPT) },
    ]);
    await press(page, "Clear");
    const show = async (key) => {
      await page.goto(`${local.url}#/data?${new URLSearchParams({ bucket: "media", key })}`);
      await title(page, key);
    };
    const viewer = () => page.frames().find((frame) => frame.url().startsWith("chrome-extension:"));
    await show("clip.webm");
    await eventually(async () => assert.equal(await page.locator("video").evaluate((it) => it.videoWidth), 320));
    await inspect(page, "data-video");
    await show("page.mp4");
    await page.getByText("This browser failed to decode the video.").waitFor();
    await show("report.pdf");
    await eventually(async () => assert.equal(await viewer().locator("#pagelength").textContent({ timeout: 1000 }), "1"));
    await inspect(page, "data-pdf");
    await show("page.pdf");
    await eventually(() => viewer().getByText("Failed to load PDF document").waitFor({ timeout: 1000 }));
    const { headers } = await fetch(await page.locator("iframe").evaluate((it) => it.src));
    assert.deepEqual([headers.get("content-type"), headers.get("x-content-type-options")], ["application/pdf", "nosniff"]);
  });
});
