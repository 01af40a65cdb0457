// Recon's API as programs use it.

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { before, describe, test } = require("node:test");
const { promisify } = require("node:util");
const { cluster, eventually } = require("./harness.cjs");

const { OZONE_JAVA } = process.env;
const FILES = { "tree/a/b/one": 3000, "tree/a/two": 70_000, "tree/top": 100, "flat/logs/x": 2048 };
const TOTAL = 75_148;

/** Fails unless `value` has the schema's types and no other fields. Adds the fields that it has to `seen`. */
function conform(value, schema, where, seen) {
  const type = value === null ? "null" : Array.isArray(value) ? "array" : Number.isInteger(value) ? "integer" : typeof value;
  assert(schema.type.includes(type), `${where} is ${type}`);
  if (type === "array") for (const item of value) conform(item, schema.items, where, seen);
  if (type !== "object" || !schema.properties) return;
  for (const [name, field] of Object.entries(value)) {
    assert(schema.properties[name], `${where}.${name} is not described`);
    seen.add(`${where}.${name}`);
    conform(field, schema.properties[name], `${where}.${name}`, seen);
  }
}

describe("Recon's API", () => {
  let local;
  let container;
  const call = (words) => fetch(`${local.url}api/v1${words}`);
  async function api(words) {
    const response = await call(words);
    assert.equal(response.status, 200, `${words}: ${await response.clone().text()}`);
    return response.json();
  }

  before(async () => {
    local = await cluster("api", [], ["--datanodes", "1"]);
    await local.ozone("sh", "volume", "create", "/vol");
    await local.ozone("sh", "bucket", "create", "/vol/tree", "--layout", "FILE_SYSTEM_OPTIMIZED", "--space-quota", "10GB");
    await local.ozone("sh", "bucket", "create", "/vol/flat", "--layout", "OBJECT_STORE");
    for (const [name, size] of Object.entries(FILES)) await local.put(`/vol/${name}`, size);
    container = JSON.parse(await local.ozone("sh", "key", "info", "/vol/tree/a/two")).ozoneKeyLocations[0].containerID;
    await eventually(async () => assert.equal((await api("/namespace/usage?path=/")).status, "OK"));
  });

  test("every call of the OpenAPI description exists, and returns what it describes", async () => {
    const { paths } = await api("/openapi.json");
    const values = { id: container, state: "MISSING", path: "/vol/tree", startPrefix: "/vol/tree", includeFso: true, files: true };
    assert(Object.keys(paths).length >= 24);
    for (const [route, { get }] of Object.entries(paths)) {
      const [schema, seen] = [get.responses[200].content["application/json"].schema, new Set()];
      const query = get.parameters.filter((it) => it.in === "query" && it.name in values).map(({ name }) => [name, values[name]]);
      const words = `${route.replace(/\{(\w+)\}/, (_, name) => values[name])}?${new URLSearchParams(query)}`;
      const variants = route === "/pendingDeletion" ? ["component=om", "component=scm"] : [""];
      for (const variant of variants) conform(await api(words + variant), schema, route, seen);
      for (const name of Object.keys(schema.properties ?? {})) assert(seen.has(`${route}.${name}`), `${route} lacks ${name}`);
      if (get.parameters.some((it) => it.in === "query" && it.required)) assert.equal((await call(route)).status, 400, route);
    }
    assert.equal((await call("/heatmap/readaccess")).status, 404);
  });

  test("sizes, counts and lists are those of the keys", async () => {
    const usage = await api("/namespace/usage?path=/vol/tree&files=true");
    const children = usage.subPaths.map((it) => [it.path, it.size, it.isKey]);
    assert.deepEqual([usage.size, usage.sizeDirectKey, usage.sizeWithReplica], [73_100, 100, -1]);
    assert.deepEqual(children, [
      ["/vol/tree/a", 73_000, false],
      ["/vol/tree/top", 100, true],
    ]);
    assert.equal((await api("/namespace/usage?path=/")).size, TOTAL);
    for (const [where, type, numKey] of [
      ["/", "ROOT", 4],
      ["/vol", "VOLUME", 4],
      ["/vol/tree/a", "DIRECTORY", 2],
      ["/vol/tree/top", "KEY", 0],
    ]) {
      const summary = await api(`/namespace/summary?path=${where}`);
      assert.deepEqual([summary.type, summary.countStats.numKey], [type, numKey]);
    }
    assert.equal((await api("/namespace/summary?path=/vol/tree/none")).status, "PATH_NOT_FOUND");
    assert.equal((await api("/namespace/quota?path=/vol/tree/a")).status, "TYPE_NOT_APPLICABLE");
    assert.deepEqual(await api("/utilization/fileCount?volume=vol&bucket=flat"), [
      { volume: "vol", bucket: "flat", fileSize: 2048, count: 1 },
    ]);
    assert.deepEqual(
      (await api("/buckets?volume=vol&prevKey=flat")).buckets.map((it) => it.name),
      ["tree"],
    );
    const state = await api("/clusterState");
    assert.deepEqual([state.volumes, state.buckets, state.keys], [2, 2, 4]);

    const [listed, indexed] = [[], []];
    for (let last = ""; ; ) {
      const page = await api(`/keys/listKeys?startPrefix=/vol/tree&limit=2&prevKey=${last}`);
      listed.push(...page.keys.map((it) => it.path));
      last = page.lastKey;
      if (!last) break;
    }
    assert.deepEqual(listed.sort(), ["vol/tree/a/b/one", "vol/tree/a/two", "vol/tree/top"]);
    for (const { ContainerID } of (await api("/containers")).data.containers) {
      indexed.push(...(await api(`/containers/${ContainerID}/keys`)).keys.map((it) => it.CompletePath));
    }
    assert.deepEqual(indexed.sort(), ["vol/flat/logs/x", ...listed]);
  });

  test("Java Ozone's `ozone admin namespace` works against it", { skip: !OZONE_JAVA && "Java Ozone is not available" }, async () => {
    const { host } = new URL(local.url);
    const conf = path.join(local.home, "java");
    const property = (name) => `<property><name>${name}</name><value>${host}</value></property>`;
    fs.mkdirSync(conf);
    fs.writeFileSync(
      path.join(conf, "ozone-site.xml"),
      `<configuration>${["ozone.recon.http-address", "ozone.recon.address"].map(property).join("")}</configuration>`,
    );
    for (const [words, expected] of [
      ["summary /vol", /Entity Type : "VOLUME"\s+Buckets : 2\s+Directories : 3\s+Keys : 4/],
      [
        "du -f -r /vol/tree",
        /Total Size : 71 KB\s+Total Disk Usage : 71 KB[\s\S]*71 KB +\/vol\/tree\/a\/\s+100 bytes +100 bytes +\/vol\/tree\/top/,
      ],
      ["quota /vol/tree", /Allowed : 10 GB\s+Used : 71 KB\s+Remaining : 9 GB/],
      ["dist /vol/tree", /-- 1 KB - 33.3% \(1\)[\s\S]*2 KB -- 4 KB - 33.3% \(1\)[\s\S]*64 KB -- 128 KB - 33.3% \(1\)/],
    ]) {
      const env = { ...process.env, OZONE_JAVA_OPTS: "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC" };
      const { stdout } = await promisify(execFile)(OZONE_JAVA, ["--config", conf, "admin", "namespace", ...words.split(" ")], { env });
      assert.match(stdout, expected);
    }
  });
});
