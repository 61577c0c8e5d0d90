// The stand-in for a schema registry, for flows whose own cluster uses it.
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { join } = require("node:path");
const { createInterface } = require("node:readline");
const { test: base } = require(".");

const ROOT = join(__dirname, "../../..");
const PYTHON = join(ROOT, ".deps/python/bin/python");
const CLIENTS = join(ROOT, "tests/clients");

class Registry {
  url = "";
  #login;
  #process;

  /** @param {string} login `USER:PASSWORD`, or empty. */
  constructor(login) {
    const args = ["-B", join(CLIENTS, "python/schema_registry.py"), ...(login ? ["--basic", login] : [])];
    this.#login = login;
    this.#process = spawn(PYTHON, args, { stdio: ["ignore", "pipe", "ignore"] });
  }

  async ready() {
    [this.url] = await once(createInterface({ input: this.#process.stdout }), "line");
  }

  /**
   * Registers an Avro schema, and returns its id.
   * @param {string} subject
   * @param {object | string} schema
   * @returns {Promise<number>}
   */
  async register(subject, schema) {
    const headers = { authorization: `Basic ${btoa(this.#login)}` };
    const body = JSON.stringify({ schema: JSON.stringify(schema) });
    const response = await fetch(`${this.url}/subjects/${subject}/versions`, { method: "POST", headers, body });
    return (await response.json()).id;
  }

  /**
   * Writes samples with confluent-kafka's serializers, to an open cluster.
   * @param {import("./cluster").Cluster} cluster
   * @param {string[]} commands The lines for `serializers.py`.
   */
  serialize(cluster, commands) {
    const program = [PYTHON, "-B", join(CLIENTS, "python/serializers.py"), cluster.bootstrap, this.url];
    return cluster.spawn(program).finish(`${commands.join("\n")}\n`);
  }

  /** @param {NodeJS.Signals} signal */
  signal(signal) {
    this.#process.kill(signal);
  }
}

const test = base.extend({
  registryLogin: ["", { option: true }],

  registry: async ({ registryLogin }, use) => {
    const registry = new Registry(registryLogin);
    await registry.ready();
    await use(registry);
    registry.signal("SIGKILL");
  },
});

/**
 * A value for the option `ownCluster`: its consoles have the registry and a schema file.
 * @param {{ registry: Registry, registryLogin: string }} fixtures
 * @param {(properties: string) => Promise<void>} use
 * @param {import("@playwright/test").TestInfo} flow
 */
async function withRegistry({ registry, registryLogin }, use, flow) {
  const lines = [`registry.url=${registry.url}`, `files=${join(CLIENTS, "schemas/address.avsc")}`];
  if (registryLogin) {
    const file = flow.outputPath("registry.properties");
    writeFileSync(file, `basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=${registryLogin}\n`);
    lines.push(`registry.config=${file}`);
  }
  await use(lines.map((line) => `quorate.console.schema.${line}`).join("\n"));
}

module.exports = { test, withRegistry };
