// Local clusters, and a browser that records what must never happen.

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const { OZONE, CLUSTER_SERVICE, CHROMIUM, SCREENSHOTS } = process.env;
const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 120_000);
const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 390, height: 800 };

// The handlers of "exit" stop the browser, nginx and Keycloak.
process.on("SIGTERM", () => process.exit(143));

/** Repeats `check` until it stops throwing. */
async function eventually(check) {
  const deadline = Date.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(300);
    }
  }
}

/** Calls a method of cluster_service.py. */
async function service(method, ...values) {
  const response = await fetch(`${CLUSTER_SERVICE}/${method}`, { method: "POST", body: JSON.stringify(values) });
  assert(response.ok, await response.clone().text());
  return response.json();
}

const freePort = () => service("free_port");

/** A local cluster in a directory called `name`. pytest checks and stops it after the last case of the file. */
async function cluster(name, settings, options) {
  const { number, url, s3, home, data } = await service("start_cluster", name, settings, options);
  const conf = path.join(data, "conf");
  const env = { ...process.env, OZONE_CONF_DIR: conf };
  const ozone = async (...words) => (await promisify(execFile)(OZONE, words, { env, timeout: PATIENCE_MS })).stdout;
  const put = (key, size) => {
    const file = path.join(home, "content");
    fs.writeFileSync(file, Buffer.alloc(size, "x"));
    return ozone("sh", "key", "put", key, file);
  };
  const auditLog = (daemon) => {
    const files = fs.readdirSync(home).filter((file) => file.startsWith(`${daemon}-audit`));
    return files.map((file) => fs.readFileSync(path.join(home, file), "utf8")).join("");
  };
  /** Starts `ozone recon` as a process of its own. */
  const recon = async (...settings) => ({ url: await service("start_recon", number, settings), stop: () => service("stop_recon", number) });
  return { url, s3, home, data, conf, ozone, put, auditLog, recon };
}

function launch() {
  return chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });
}

/**
 * Opens `url`, and fails the test at its end if the page logged an error, opened an alert or contacted another origin.
 * `expected` matches the errors that the test provokes. The page's `questions` are confirmed, unless its `answer` resolves to false.
 */
async function open(test, browser, url, expected, ...otherOrigins) {
  const context = await browser.newContext({ viewport: WIDE, ignoreHTTPSErrors: true });
  const page = Object.assign(await context.newPage(), { questions: [], answer: () => true });
  page.setDefaultTimeout(PATIENCE_MS);
  const faults = [];
  page.on("console", (message) => message.type() === "error" && !expected?.test(message.text()) && faults.push(message.text()));
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", async (dialog) => {
    if (dialog.type() === "confirm") page.questions.push(dialog.message());
    else faults.push(`dialog: ${dialog.message()}`);
    await ((await page.answer()) ? dialog.accept() : dialog.dismiss());
  });
  page.on("request", (request) => {
    const { origin, protocol } = new URL(request.url());
    // Chromium's PDF viewer loads its own files.
    if (!protocol.startsWith("chrome") && ![new URL(url).origin, ...otherOrigins].includes(origin))
      faults.push(`request to ${request.url()}`);
  });
  test.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(url);
  return page;
}

/** Checks the page as it is, wide and narrow, light and dark: axe-core finds nothing, and nothing sticks out sideways. */
async function inspect(page, name) {
  await page.evaluate(`if (!window.axe) { ${axe.source} }`);
  for (const [size, viewport] of Object.entries({ narrow: NARROW, wide: WIDE })) {
    await page.setViewportSize(viewport);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      const variant = `${name}-${size}-${colorScheme}`;
      if (SCREENSHOTS) await page.screenshot({ path: path.join(SCREENSHOTS, `${variant}.png`), fullPage: true });
      // Colors do not depend on the width, so two of the four variants cover both.
      if ((size === "narrow") !== (colorScheme === "dark")) continue;
      // A refresh may replace elements while axe-core examines them.
      for (let attempt = 1; ; attempt++) {
        const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"], preload: false }));
        const found = violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`));
        if (found.length === 0) break;
        assert(attempt < 3, `${variant}: ${found.join("\n")}`);
      }
    }
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), viewport.width, `${name} is too wide`);
  }
}

const title = (page, name) => page.getByRole("heading", { level: 1, name }).waitFor();
const follow = (page, name) => page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
const press = (scope, name) => scope.getByRole("button", { name, exact: true }).first().click();
const reported = (page, text) =>
  page
    .locator("#activity")
    .getByText(text)
    .waitFor()
    .catch(async () => assert.fail(`expected ${text}, but the page reports: ${await page.locator("#activity").textContent()}`));
const rows = (page, name, count) =>
  eventually(async () => assert.equal(await page.getByRole("group", { name, exact: true }).locator("tbody tr").count(), count));

module.exports = { cluster, eventually, follow, freePort, inspect, launch, open, press, reported, rows, title };
