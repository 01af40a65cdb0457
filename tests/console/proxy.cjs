// An ordinary user behind nginx with TLS, which is configured as the manual says.

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const { createHash } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const path = require("node:path");
const { after, before, describe, test } = require("node:test");
const { eventually, freePort, inspect, press, reported, rows, title } = require("./harness.cjs");
const { assertZip, download, keysOf, team, transferred, writeTree } = require("./team.cjs");

/** Writes a certificate, and a configuration with the `nginx` blocks of the manual. */
function configure(home, port, upstreams) {
  const [key, certificate] = ["server.key", "server.pem"].map((name) => path.join(home, name));
  const subject = ["-subj", "/CN=localhost", "-keyout", key, "-out", certificate];
  execFileSync("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", ...subject], { stdio: "pipe" });
  const block = (page) => fs.readFileSync(path.join(__dirname, "../../docs", page), "utf8").match(/```nginx\n([^`]+)```/)[1];
  const servers = (block("deploy/tls.md") + block("operate/console.md"))
    .replace(/a\.example\.com:(\d+)/g, (_, usual) => upstreams[usual])
    .replaceAll("example.com", "localhost")
    .replaceAll("listen 443", `listen 127.0.0.1:${port}`)
    .replaceAll("/etc/ozone/tls", home);
  const spools = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${home}/${name};`).join("\n");
  const main = `daemon off; master_process off; pid ${home}/nginx.pid; events {}\nhttp { access_log off;\n${spools}\n${servers} }`;
  fs.writeFileSync(path.join(home, "nginx.conf"), main);
}

/** Starts nginx, and returns a function that kills it with all its connections. */
async function startNginx(home, port) {
  const child = spawn("nginx", ["-p", home, "-c", "nginx.conf", "-e", "stderr"], { stdio: ["ignore", "inherit", "inherit"] });
  const exited = once(child, "exit");
  process.prependListener("exit", () => child.kill("SIGKILL"));
  await eventually(async () => {
    const socket = net.connect(port, "127.0.0.1");
    await once(socket, "connect").finally(() => socket.destroy());
  });
  return () => child.kill("SIGKILL") && exited;
}

describe("behind nginx with TLS", () => {
  const { start, stop, visit, client } = team();
  let browser;
  let local;
  let port;
  let stopNginx;
  before(async () => {
    port = await freePort();
    ({ browser, local } = await start("proxy", [`ozonide.recon.s3.public.url=https://s3.localhost:${port}`]));
    const [, gateway] = fs.readFileSync(path.join(local.conf, "ozone-site.xml"), "utf8").match(/s3g\.http-address<\/name><value>([^<]+)/);
    configure(local.home, port, { 9878: gateway, 9888: new URL(local.url).host });
    stopNginx = await startNginx(local.home, port);
  });
  after(() => Promise.all([stopNginx(), stop()]));

  test("a shared link names the public address", async () => {
    const bob = await client("bob");
    const { url } = await (await bob("POST", { path: "any/key", seconds: 60 }, undefined, "share")).json();
    assert.equal(new URL(url).origin, `https://s3.localhost:${port}`);
  });

  test("a user uploads a tree of 500 files across an interruption, shares one, downloads the tree and deletes it", async (t) => {
    const contentOf = (n) => Buffer.alloc(n === 77 ? 3 << 20 : (n * 7919) % 20_000, createHash("sha256").update(String(n)).digest());
    const names = Array.from({ length: 499 }, (_, n) => [`tree/dir ${n % 7}/é+${n % 3}/file ${n} 100%.bin`, contentOf(n)]);
    const files = { ...Object.fromEntries(names), "tree/read me.txt": "shared with a link" };
    writeTree(local.home, files);
    // If the interruption loses only a response, the retry finds the object and gets 412. The page then compares the content.
    const provoked = /net::ERR_(CONNECTION|EMPTY_RESPONSE|SSL_PROTOCOL)|status of 412/;
    const page = await visit(t, "alice", {}, provoked, `https://console.localhost:${port}/`);
    await page.getByText(`export AWS_ENDPOINT_URL=https://s3.localhost:${port}`).waitFor();
    await page.getByLabel("Name of a new bucket").fill("project");
    await press(page, "Create");
    await title(page, "project");

    let sent = 0;
    await page.route(/s3\/request\?path=project%2Ftree/, async (route) => {
      if (++sent === 150) await stopNginx();
      await route.continue();
    });
    await page.getByLabel("Upload folder").setInputFiles(path.join(local.home, "tree"));
    await transferred(page, "Retrying: the connection to the console failed");
    const alice = await client("alice");
    const arrived = (await keysOf(alice, "project")).length;
    assert(arrived > 100 && arrived < 500, `${arrived} files`);
    stopNginx = await startNginx(local.home, port);
    await transferred(page, /^500 of 500 done$/);
    assert.deepEqual((await keysOf(alice, "project")).sort(), Object.keys(files).sort());

    await page.getByRole("link", { name: "tree/" }).click();
    await rows(page, "Objects", 8);
    await inspect(page, "proxy-tree");
    await page.getByRole("link", { name: "read me.txt" }).click();
    await press(page, "Create link");
    const link = await page.getByLabel("Presigned URL").inputValue();
    assert.equal(new URL(link).origin, `https://s3.localhost:${port}`);
    const stranger = await browser.newPage({ ignoreHTTPSErrors: true });
    t.after(() => stranger.close());
    assert.equal(await (await stranger.goto(link)).text(), "shared with a link");

    await page.getByRole("link", { name: "project" }).click();
    await page.getByLabel("Select tree/").check();
    const saved = await download(page, page, "Download selected");
    assert.equal(saved.name, "tree.zip");
    assertZip(saved.file, files);

    await press(page, "Delete selected");
    await reported(page, "Deleted 500 objects.");
    assert.equal(page.questions.length, 1);
    await page.getByText("There are no objects here.").waitFor();
    assert.deepEqual([await keysOf(alice, "project"), await keysOf(alice, "project", { uploads: "" })], [[], []]);
  });
});
