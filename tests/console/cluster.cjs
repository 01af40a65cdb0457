// The cluster pages as an operator uses them.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const path = require("node:path");
const { after, before, describe, test } = require("node:test");
const { cluster, eventually, follow, inspect, launch, open, press, reported, rows, title } = require("./harness.cjs");

/** The name of the data directory, which appears in the paths of the disks. */
const MARKUP = "<img src=x onerror=alert(1)>";
const ON_LOOPBACK = ["ozone.recon.http-address=127.0.0.1:0", "ozone.recon.http-bind-host=127.0.0.1"];
const QUICK = [
  "ozone.scm.heartbeat.thread.interval=1s",
  "ozone.scm.stale.node.interval=8s",
  "ozone.scm.dead.node.interval=16s",
  "ozone.scm.close.container.wait.duration=1s",
  "hdds.scm.replication.thread.interval=1s",
  "hdds.container.report.interval=1s",
  "hdds.node.report.interval=1s",
];

describe("the console", () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  test("the overview shows the archive's lag and size, and what it can restore", async (t) => {
    const local = await cluster("archived", ["ozonide.om.archive.enabled=true", "ozonide.om.archive.window=2h"], []);
    const page = await open(t, browser, local.url);
    const tile = page.locator(".tile", { hasText: "Archive" });
    await tile.getByText("Up to date").waitFor();
    await tile.getByText(/^[1-9].*B of the namespace on the datanodes$/).waitFor();
    await tile.getByText(/^Can restore from \d.* to \d/).waitFor();
    await inspect(page, "overview-archive");
  });

  describe("of an open cluster", () => {
    let local;
    const api = async (call) => (await fetch(`${local.url}api/v1/${call}`)).json();
    const put = (key) => local.ozone("sh", "key", "put", `/vol/bucket/${key}`, __filename);

    before(async () => {
      local = await cluster(MARKUP, QUICK, []);
      await local.ozone("fs", "-mkdir", "-p", "/vol/bucket");
      await put("first");
    });

    test("the overview is small, and shows members, keys, traffic and the backup", async (t) => {
      const page = await open(t, browser, local.url);
      await title(page, "No problems");
      const sizes = await page.evaluate(() => performance.getEntries().map((entry) => entry.transferSize ?? 0));
      const total = sizes.reduce((sum, size) => sum + size);
      t.diagnostic(`the first page has ${total} bytes`);
      assert(total > 10_000 && total < 500_000);
      await rows(page, "Ozone Managers and SCMs", 2);
      await page.getByText("3 of 3").waitFor();
      await page.getByText("Take one with").waitFor();
      await page.getByText("It needs 10 minutes of history.").waitFor();

      await page.locator(".chart", { hasText: "Data committed" }).getByText("0 B/s").first().waitFor({ state: "attached" });
      await put("second");
      await page.getByRole("img", { name: /^Data committed: at most [1-9]/ }).waitFor();
      await page.locator(".tile", { hasText: "Keys" }).getByText("2", { exact: true }).waitFor();
      await local.ozone("admin", "backup", path.join(local.home, "backup"));
      await page.locator(".tile", { hasText: "Newest backup" }).getByText(/ ago$/).waitFor();
      await inspect(page, "overview");
    });

    test("the overview charts S3's traffic, and counts the disk of a local cluster once", async (t) => {
      const page = await open(t, browser, local.url);
      await page.getByRole("img", { name: "Data read: at most 0 B/s" }).waitFor();
      const { storage } = await (await fetch(`${local.url}console/cluster`)).json();
      const disk = fs.statfsSync(local.data);
      assert(storage.capacityBytes <= disk.blocks * disk.bsize && storage.remainingBytes <= storage.capacityBytes);
      assert.equal(storage.capacityBytes, storage.datanodes[0].capacityBytes);

      const body = JSON.stringify({ accessKey: "any", secret: "any" });
      const { token } = await (await fetch(`${local.url}console/s3/session`, { method: "PUT", body })).json();
      const s3 = (method, path, body) =>
        fetch(`${local.url}console/s3/request?path=${path}`, { method, body, headers: { "X-Console-Session": token } });
      await page.locator(".chart.readBytes strong").getByText("0 B/s").waitFor();
      await s3("PUT", "charted");
      await s3("PUT", "charted/a", Buffer.alloc(3000));
      for (const key of ["a", "a", "absent"]) await (await s3("GET", `charted/${key}`)).arrayBuffer();
      await s3("DELETE", "charted/a");
      await eventually(async () => {
        const { s3Points } = await (await fetch(`${local.url}console/traffic`)).json();
        const amounts = (name) => s3Points.slice(1).map((it, at) => (it[name] * (it.timeMs - s3Points[at].timeMs)) / 1000);
        const totals = ["writtenBytes", "readBytes", "failures"].map((name) => Math.round(amounts(name).reduce((a, b) => a + b, 0)));
        assert.deepEqual(totals, [3000, 6000, 1]);
      });
      for (const name of ["S3 requests", "Data read", "Data written", "S3 errors"]) {
        await page.getByRole("img", { name: new RegExp(`^${name}: at most [\\d.]*[1-9]`) }).waitFor();
      }
      await inspect(page, "overview-s3");
    });

    test("the cluster pages list datanodes, disks and pipelines, and names stay text", async (t) => {
      const page = await open(t, browser, local.url);
      await follow(page, "Datanodes");
      await rows(page, "datanodes", 3);
      await page.getByText("Balanced", { exact: true }).waitFor();
      await inspect(page, "datanodes");
      await page.getByRole("searchbox").fill("dn2");
      await page.keyboard.press("Enter");
      await rows(page, "datanodes", 1);
      await page.getByRole("link", { name: "dn2", exact: true }).click();
      await title(page, "Datanode dn2");
      await rows(page, "Disks", 1);
      await page.locator("tbody").getByText("/dn2/data").waitFor();
      await inspect(page, "datanode");
      const command = await page.getByText(/^ozone admin datanode decommission /).textContent();
      const address = command.split(" ").at(-1);
      assert.match(await local.ozone("admin", "datanode", "recommission", address), /Started recommissioning/);

      await follow(page, "Disks");
      await rows(page, "disks", 3);
      await page.locator("tbody").getByText(`${MARKUP}/dn2/data`).waitFor();
      assert.equal(await page.locator("main img").count(), 0);
      await inspect(page, "disks");

      await follow(page, "Pipelines");
      await page
        .getByRole("row", { name: /RATIS\/THREE.*Leader/ })
        .first()
        .waitFor();
      await inspect(page, "pipelines");
    });

    test("Disks and Activity show what is known while datanodes have yet to respond", async (t) => {
      const page = await open(t, browser, local.url);
      const pending = (await api("datanodes")).datanodes.map((node) => node.uuid);
      const survey = { found: [], unreachable: [], pending };
      await page.route("**/console/disks", (route) => route.fulfill({ json: survey }));
      await page.route("**/console/activity", async (route) => {
        const activity = await (await fetch(route.request().url())).json();
        await route.fulfill({ json: { ...activity, scans: survey } });
      });
      await follow(page, "Activity");
      await page.getByText("Containers to repair").waitFor();
      await page.getByRole("progressbar", { name: "Waiting for 3 of 3 datanodes" }).waitFor();
      await follow(page, "Disks");
      await eventually(async () => assert.equal(await page.getByRole("row", { name: /All disks.*Loading.*iB/ }).count(), 3));
      await inspect(page, "disks-loading");
      await page.unrouteAll({ behavior: "wait" });
      await page.getByText("Balanced", { exact: true }).waitFor();
      await rows(page, "disks", 3);
    });

    test("Recon's calls agree with ozone admin", async () => {
      await eventually(async () => {
        const { storage } = JSON.parse(await local.ozone("admin", "status", "--json"));
        const [state, nodes, pipelines] = await Promise.all(["clusterState", "datanodes", "pipelines"].map(api));
        assert.deepEqual([state.totalDatanodes, state.healthyDatanodes, state.missingContainers], [3, 3, 0]);
        assert.deepEqual([state.storageReport.capacity, state.openContainers], [storage.capacityBytes, storage.containers.OPEN]);
        assert.equal(state.keys, JSON.parse(await local.ozone("sh", "key", "list", "/vol/bucket")).length);
        assert.deepEqual(nodes.datanodes.map((node) => node.uuid).sort(), storage.datanodes.map((node) => node.id).sort());
        const listed = JSON.parse(await local.ozone("admin", "pipeline", "list", "--json"));
        assert.deepEqual(pipelines.pipelines.map((it) => it.pipelineId).sort(), listed.map((it) => it.id.id).sort());
      });
      for (const call of ["containers/unhealthy/NONSENSE", "containers/unhealthy?limit=-1"]) {
        assert.equal((await fetch(`${local.url}api/v1/${call}`)).status, 400, call);
      }
    });

    test("a request under a foreign host name is rejected", async () => {
      for (const call of ["api/v1/datanodes", "console/cluster", "console/s3/request"]) {
        const [response] = await once(http.get(local.url + call, { headers: { host: "foreign.example" } }), "response");
        assert.equal(response.resume().statusCode, 403, call);
      }
    });

    test("a stopped datanode appears with its consequences, and disappears again", async (t) => {
      const { ozoneKeyLocations } = JSON.parse(await local.ozone("sh", "key", "info", "/vol/bucket/first"));
      const container = ozoneKeyLocations[0].containerID;
      const page = await open(t, browser, local.url);
      await title(page, "No problems");

      const early = await open(t, browser, `${local.url}#/containers/${container}`);
      await rows(early, "Replicas", 3);

      await local.ozone("local", "stop", "dn3");
      await early.getByText(/^(No response from 1 datanode|Replicas on dead datanodes)/).waitFor();
      await early.close();
      const problem = page.locator(".problems li", { hasText: /datanode dn3: (not responding|missed a heartbeat|STALE|DEAD)/ });
      await problem.getByText("start ozone datanode there").waitFor();
      await problem.getByText(/^for \d+ /).waitFor();
      await problem.getByText("DEAD", { exact: false }).first().waitFor();
      await page.locator(".problems li", { hasText: "UNDER_REPLICATED" }).waitFor();
      await page.getByText("2 of 3").waitFor();
      await inspect(page, "problems");

      await eventually(async () => {
        const { containers } = await api("containers/unhealthy/UNDER_REPLICATED");
        const found = containers.find((it) => it.containerID === container);
        assert.deepEqual([found.expectedReplicaCount, found.actualReplicaCount, found.replicas.length], [3, 2, 2]);
        const all = await api("containers/unhealthy?limit=1");
        assert(all.underReplicatedCount >= 1 && all.containers.length === 1);
      });
      await follow(page, "Containers");
      const link = page.getByRole("group", { name: "Unhealthy containers" }).getByRole("link", { name: `#${container}`, exact: true });
      await link.waitFor();
      await inspect(page, "containers");
      await link.click();
      await rows(page, "Replicas", 2);
      await page.getByRole("heading", { name: "Why it has 2 replicas" }).waitFor();
      await page.getByText("Replicas on dead datanodes do not count").waitFor();
      await page.getByText("Blocked: every datanode in service has a replica").waitFor();
      await page.getByRole("link", { name: "/vol/bucket/first" }).waitFor();
      await inspect(page, "container");

      await local.ozone("sh", "bucket", "convert", "/vol/bucket", "--type", "EC", "--replication", "rs-3-2-1024k");
      await follow(page, "Activity");
      await page.locator("li", { hasText: new RegExp(`#${container}Under replicated.+`) }).waitFor();
      await page.locator("li", { hasText: /\/vol\/bucket.*to EC\/rs-3-2-1024k/ }).waitFor();
      await rows(page, "datanodes", 2);
      await inspect(page, "activity");

      await follow(page, "Overview");
      await title(page, /^\d+ problems?$/);
      await local.ozone("local", "start", "dn3");
      await title(page, "No problems");
      await page.getByText("3 of 3").waitFor();
    });

    test("ozone recon runs on its own, outlives the SCM, and its page notices when it stops", async (t) => {
      const recon = await local.recon(...ON_LOOPBACK);
      const page = await open(t, browser, recon.url, /ERR_CONNECTION|ERR_EMPTY_RESPONSE|status of 503/);
      await title(page, "No problems");

      await local.ozone("local", "stop", "scm1");
      await page.locator(".problems li", { hasText: /Critical.*SCM.*down/ }).waitFor();
      await inspect(page, "scm-down");
      await follow(page, "Datanodes");
      await page.getByText("no SCM leader responds; the overview").waitFor();
      assert.equal((await fetch(`${recon.url}health/ready`)).status, 200);
      await local.ozone("local", "start", "scm1");
      await rows(page, "datanodes", 3);

      await recon.stop();
      await title(page, "The console does not respond");
    });
  });

  test("of a secure cluster shows its state to administrators, and acts with the permissions of other users", async (t) => {
    const local = await cluster(
      "secure",
      ["ozone.readonly.administrators=recon", "hadoop.proxyuser.recon.users=*", "hadoop.proxyuser.recon.hosts=*"],
      ["--secure", "--datanodes", "1"],
    );
    const clusterKeys = path.join(
      local.data,
      fs.readdirSync(local.data).find((name) => name.endsWith(".keys")),
    );
    const aliceKeys = path.join(local.home, "alice.keys");
    await local.ozone("-D", `ozonide.security.key.file=${clusterKeys}`, "keys", "give", "alice", "-o", aliceKeys);
    const alice = await local.ozone("-D", `ozonide.security.key.file=${aliceKeys}`, "keys", "header");
    const admin = () => local.ozone("keys", "header");
    const status = async (call, headers) => (await fetch(local.url + call, { headers })).status;
    const header = (line) => Object.fromEntries([line.trim().split(": ")]);
    for (const call of [
      "api/v1/clusterState",
      "console/cluster",
      "console/disks",
      "console/traffic",
      "console/activity",
      "api/v1/volumes",
      "console/users",
    ]) {
      const visitors = [{}, { "X-Console-Session": "0".repeat(64) }, header(alice), header(await admin())];
      assert.deepEqual(await Promise.all(visitors.map((headers) => status(call, headers))), [401, 401, 403, 200], call);
    }
    assert.equal(await status("conf", {}), 401);

    // The manual makes the console's own user only a read-only administrator.
    const recon = await local.recon(`ozonide.security.key.file=${clusterKeys}`, ...ON_LOOPBACK);
    for (const call of ["containers/1/keys", "keys/open?includeFso=true", "keys/open/summary"]) {
      const response = await fetch(`${recon.url}api/v1/${call}`, { headers: header(await admin()) });
      assert.equal(response.status, 200, `${call}: ${await response.text()}`);
    }
    await recon.stop();

    const page = await open(t, browser, local.url, /status of 40[13]/);
    const logIn = async (line) => {
      await page.getByLabel("Authorization header").fill(line.trim());
      await press(page, "Log in with a key file");
    };
    await logIn("Bearer x");
    await reported(page, "the header is invalid");
    await inspect(page, "login");
    await logIn(alice);
    await page.getByRole("heading", { name: "Buckets of alice" }).waitFor();
    await page.getByText("You may not list buckets").waitFor();
    await local.ozone("sh", "volume", "addacl", "/s3v", "-a", "user:alice:rl");
    await page.reload();
    await page.getByText("You have no buckets yet").waitFor();
    assert.deepEqual(await page.getByRole("navigation").getByRole("link").allTextContents(), ["Data", "Volumes", "Access keys"]);
    await follow(page, "Access keys");
    await page.getByText("There are no access keys.").waitFor();
    await press(page, "Create access key");
    await rows(page, "Access keys", 1);
    assert.match(await local.ozone("admin", "access-key", "list", "-u", "alice@KEYS"), /^AKIA\w+\tactive\n$/);

    await local.ozone("sh", "volume", "create", "/team", "--user", "alice");
    await local.ozone("sh", "bucket", "create", "/team/own", "--user", "alice");
    await local.ozone("fs", "-mkdir", "-p", "/private/bucket/folder");
    await local.ozone("sh", "volume", "addacl", "/private", "-a", "user:carol:r");
    await local.ozone("sh", "bucket", "setacl", "/private/bucket", "-a", "user:carol:rl");
    await page.goto(`${local.url}#/volumes?path=/team/own&view=snapshots`);
    await press(page, "Take snapshot");
    await reported(page, "Took the snapshot");
    await eventually(() => assert.match(local.auditLog("om"), /user=alice[ @].*op=CREATE_SNAPSHOT.*SUCCESS/));
    await page.goto(`${local.url}#/volumes?path=/private/bucket`);
    await title(page, "Access denied");
    const asAlice = (call, change) =>
      fetch(`${local.url}console/${call}`, { headers: header(alice), ...(change && { method: "PUT", body: JSON.stringify(change) }) });
    assert.equal((await asAlice("snapshots?path=/private/bucket", { change: "create", name: "taken" })).status, 403);
    assert.equal((await asAlice("users", { change: "addUser", user: "carol" })).status, 403);
    assert.equal((await asAlice("container-keys/1")).status, 403);

    // A Deny in her policy applies, although she owns the bucket.
    const keys = await local.ozone("-D", `ozonide.security.key.file=${aliceKeys}`, "s3", "getsecret", "-e");
    const [accessKey, secret] = [...keys.matchAll(/='?([^'\n]+)/g)].map((match) => match[1]);
    const deny = path.join(local.home, "deny.json");
    fs.writeFileSync(deny, JSON.stringify({ Statement: { Effect: "Deny", Action: "s3:ListBucket", Resource: "*" } }));
    await local.ozone("sh", "bucket", "create", "/s3v/hers", "--user", "alice");
    await local.ozone("sh", "bucket", "addacl", "/s3v/hers", "-a", "user:alice:a");
    assert.equal((await asAlice("volumes?path=/s3v/hers/")).status, 200);
    await local.ozone("admin", "policy", "set", accessKey, "blind", deny);
    assert.equal((await asAlice("volumes?path=/s3v/hers/")).status, 403);

    await press(page, "Log out");
    await page.goto(`${local.url}#/volumes?path=/private/bucket&view=readers`);
    await logIn(await admin());
    await page.getByRole("row", { name: /^user carol Allowed/ }).waitFor();
    await inspect(page, "readers-by-acl");
    await follow(page, "Overview");
    await title(page, "No problems");
    await follow(page, "Disks");
    await rows(page, "disks", 1);

    const session = { "X-Console-Session": await page.evaluate(() => localStorage.getItem("ozonide.session")) };
    assert.equal(await status("console/cluster", session), 200);
    await page.getByRole("button", { name: "Log out" }).click();
    await title(page, "Log in");
    assert.equal(await status("console/cluster", session), 401);

    // An access key opens the data pages and the own keys, and only those.
    const logInToS3 = (body) => fetch(`${local.url}console/s3/session`, { method: "PUT", body: JSON.stringify(body) });
    assert.equal((await logInToS3({ accessKey, secret: "wrong" })).status, 403);
    const s3 = { "X-Console-Session": (await (await logInToS3({ accessKey, secret })).json()).token };
    assert.notEqual(await status("console/s3/request", s3), 401);
    for (const call of ["console/cluster", "console/volumes"]) assert.equal(await status(call, s3), 401);
  });
});
