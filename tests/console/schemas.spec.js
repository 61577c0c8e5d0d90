const { readFileSync } = require("node:fs");
const { expect, HOSTILE } = require("./harness");
const { follow, press, shownCommand } = require("./harness/pages");
const { test, withRegistry } = require("./harness/registry");

/** @typedef {import("@playwright/test").Page} Page */
/** @typedef {import("./harness/cluster").Cluster} Cluster */

const NOTE = {
  type: "record",
  name: "Note",
  fields: [
    { name: "n", type: "int" },
    { name: "text", type: "string" },
  ],
};

/** @type {(page: Page) => import("@playwright/test").Locator} */
const values = (page) => page.locator("#rows summary .value");
/** @type {(page: Page) => import("@playwright/test").Locator} */
const offsets = (page) => page.locator("#rows .offset");
/** @type {(page: Page, name: string) => import("@playwright/test").Locator} */
const field = (page, name) => page.locator("form").getByLabel(name, { exact: true });
/** @type {(text: string) => any[]} */
const parseLines = (text) => text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
/** @type {(id: number, n: number, text: string) => string} A short note in Confluent's wire format. */
const note = (id, n, text) => `\0\0\0\0${String.fromCharCode(id, 2 * n, 2 * text.length)}${text}`;

/**
 * The records of a topic without their places and times.
 * @param {Cluster} cluster
 * @param {string} topic
 */
async function contents(cluster, topic) {
  const records = parseLines(await cluster.quorate(["consume", topic, "--json"]));
  return records.map((record) => ({ ...record, topic: null, partition: null, offset: null, timestamp: null }));
}

/** @param {Page} page */
async function download(page) {
  const started = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download" }).click();
  return readFileSync(await (await started).path(), "utf8");
}

test.describe(() => {
  test.use({ ownCluster: withRegistry });

  test("JSON is written by the subject, decoded and filtered", { tag: ["@main", "@open"] }, async ({ page, cluster, registry }) => {
    await Promise.all([cluster.createTopic("notes"), registry.register("notes-value", NOTE)]);
    await page.goto("/records/produce?topic=notes");
    await expect(field(page, "Value")).toHaveValue(JSON.stringify({ n: 0, text: "" }, null, 2));
    await expect(page.locator(".schema-text")).toContainText('"name": "Note"');
    await field(page, "Value").fill('{"n": "one", "text": ""}');
    await press(page, "Produce");
    await expect(page.locator("form [role=alert]")).toContainText("field n");
    await expect(field(page, "Value")).toHaveValue('{"n": "one", "text": ""}');
    await field(page, "Value").fill(JSON.stringify({ n: 1, text: HOSTILE }));
    await cluster.shell(await shownCommand(page));
    await press(page, "Produce");
    await expect(page.locator(".record")).toContainText("Avro, schema id 1");
    await expect(page.locator(".json")).toContainText("<script>alert(1)</script>");
    await page.goto(`/records?topic=notes&text=ONERROR&filter=${encodeURIComponent("value.n == 1")}`);
    await expect(values(page)).toHaveText([/^{"n":1,"text":.*<script>/, /^{"n":1/]);
    await expect(page.locator("#rows .schema")).toHaveText(["Avro #1", "Avro #1"]);
    await field(page, "Columns").fill("value.n, text");
    await field(page, "Filter").fill("value.m == 1 || offset == 0");
    await press(page, "Search");
    await expect(page.locator("#rows .cells > span")).toHaveText(["1", /<script>/]);
    await expect(page.locator("#notices")).toContainText("no record that the filter has checked has value.m");
  });

  test("the records of Confluent's serializers are decoded and edited", { tag: "@open" }, async ({ page, cluster, registry }) => {
    const expected = {
      avro: [/Avro, schema id \d/, '"total": 12345678901234567890.1234'],
      "avro-guid": [/Avro, schema id [0-9a-f-]{36}/, '"city": "Zürich"'],
      protobuf: [/Protobuf, schema id \d, message shop.Order/, '"ticket": 18446744073709551615'],
      "protobuf-nested": [/message shop.Shipment.Item/, '"sku": "tea"'],
      json: [/JSON Schema, schema id \d/, '"id": 9223372036854775807'],
    };
    const kinds = Object.keys(expected);
    await Promise.all(kinds.map((kind) => cluster.createTopic(kind)));
    await registry.serialize(cluster, kinds.map((kind) => `write ${kind} ${kind}`));
    for (const [kind, [format, part]] of Object.entries(expected)) {
      await page.goto(`/records?topic=${kind}&from=oldest`);
      await page.locator("#rows summary").first().click();
      await expect(page.locator(".facts")).toContainText(format);
      await expect(page.locator(".json")).toContainText(part);
    }
    await follow(page, "Hex");
    await expect(page.locator(".dump")).toContainText("0000 00 00 00 00");
    expect(await cluster.shell(await shownCommand(page))).toContain("Zürich");

    await page.goto("/record/edit?topic=protobuf-nested&partition=0&offset=0");
    await field(page, "Value").fill((await field(page, "Value").inputValue()).replace("tea", "coffee"));
    await cluster.shell(await shownCommand(page));
    await press(page, "Send");
    await expect(page.locator(".record")).toContainText(/"sku": "coffee".*message shop.Shipment.Item/s);
    await page.goto("/records/produce?topic=protobuf-nested");
    await field(page, "Protobuf message").fill("Shipment.Item");
    await field(page, "Value").fill('{"sku": "coffee", "weight": 0.25}');
    await field(page, "Key").fill("");
    await press(page, "Produce");
    const written = (await contents(cluster, "protobuf-nested")).map((record) => record.value_base64);
    expect(written.slice(1)).toEqual([written[1], written[1], written[1]]);
  });

  test("bad records and a registry that hangs show bytes and reasons", { tag: "@open" }, async ({ page, cluster, registry }) => {
    await cluster.createTopic("notes");
    const id = await registry.register("notes-value", NOTE);
    await cluster.produce("notes", [note(id, 1, "first"), note(id, 2, "cut").slice(0, -1), note(99, 3, "x"), note(id, 4, "LAST")]);
    await page.goto("/records?topic=notes&from=oldest");
    await expect(values(page)).toHaveText([/first/, /^not decoded00 00 00 00 01 04/, /^not decoded/, /LAST/]);
    await expect(page.locator("#rows .schema").nth(2)).toHaveText("schema #99");
    await expect(page.locator("#notices")).toContainText("offset 1 of partition 0 is not decoded: the bytes do not fit");
    await field(page, "Filter").fill("value.n = 4");
    await press(page, "Search");
    await expect(field(page, "Filter")).toHaveAccessibleDescription(/use == to compare.*value.total > 100/);
    await field(page, "Filter").fill("value.n >= 2");
    await press(page, "Search");
    await expect(offsets(page)).toHaveText(["3"]);
    await expect(page.locator("#notices")).toContainText("left out 2 records");
    await follow(page, "Export");
    expect(parseLines(await download(page))).toMatchObject([{ offset: 3, value: { n: 4, text: "LAST" } }]);
    await field(page, "Leave out the records that the search cannot check").uncheck();
    await press(page, "Download");
    await expect(page.getByRole("main")).toContainText("cannot check offset 1 of partition 0");

    await page.goto(`/records?topic=notes&from=live&text=${encodeURIComponent('"N":5')}`);
    await expect(page.locator("#status")).toContainText("Live");
    await cluster.produce("notes", [note(id, 5, "live")]);
    await expect(values(page)).toHaveText([/^{"n":5,"text":"live"}/]);

    const later = await registry.register("notes-value", { ...NOTE, name: "Later" });
    registry.signal("SIGSTOP");
    await cluster.produce("notes", [note(later, 6, "later")]);
    await page.goto("/record?topic=notes&partition=0&offset=5");
    await expect(page.locator(".record")).toContainText(/not decoded.*registry.*0000 +00 00 00 00 02/s);
    await page.goto("/records?topic=notes&from=offset&at=4");
    await expect(values(page)).toHaveText([/"live"/, /^not decoded00 00 00 00 02/]);
    await page.goto("/records/produce?topic=notes&value={}");
    await expect(page.locator("form")).toContainText("subjects of this topic are unknown");
    await press(page, "Produce");
    await expect(page.locator("form [role=alert]")).toContainText("nothing was written");
    registry.signal("SIGCONT");
    await expect(async () => {
      await page.goto("/record?topic=notes&partition=0&offset=5");
      expect(await page.locator(".record").innerText()).toContain('"later"');
    }).toPass();
  });

  test("formats are chosen, and stay in the links", { tag: "@open" }, async ({ page, cluster }) => {
    await cluster.createTopic("places");
    const uuid = "0b7e4a52-6c1d-4f0e-9a35-7d2c8e1f4b60";
    for (const [key, format] of [["-7", "int64"], [uuid, "uuid"]]) {
      await page.goto("/records/produce?topic=places");
      await field(page, "Key").fill(key);
      await field(page, "Key format").selectOption(format);
      await field(page, "Value").fill(JSON.stringify({ city: HOSTILE, zip: 1 }));
      await field(page, "Value format").selectOption("address.avsc");
      await press(page, "Produce");
      await expect(page.locator(".facts dd").first()).toHaveText(key);
    }
    await page.goto("/records?topic=places&key=-7");
    await expect(page.locator("#footer")).toContainText("No matching records");
    await field(page, "Key format").selectOption("int64");
    await field(page, "Value format").selectOption("address.avsc");
    await press(page, "Search");
    await expect(page.locator("#rows .key")).toHaveText(["-7"]);
    await follow(page, "Follow live");
    await values(page).click();
    await follow(page, "Permalink");
    await expect(page.locator(".json")).toContainText('"zip": 1');
    await field(page, "Key format").selectOption("int32");
    await press(page, "Decode");
    await expect(page.locator(".record .notice")).toContainText("The key is not decoded");
    await page.goto("/records?topic=places&value-format=/etc/other.avsc");
    await expect(page.getByRole("main")).toContainText("not one of the schema files");
  });

  test("a large record is decoded, searched and exported whole", { tag: "@open" }, async ({ page, cluster, registry }) => {
    await Promise.all([cluster.createTopic("notes"), registry.register("notes-value", NOTE)]);
    const notes = [1, 2, 3].map((n) => ({ n, text: `${"x".repeat(600_000)}Needle ${n}` }));
    const input = notes.map((one) => JSON.stringify(one)).join("\n");
    await cluster.quorate(["produce", "notes", "--schema-registry", registry.url], { input });
    await cluster.produce("notes", [note(99, 0, "")]);
    await page.goto("/records?topic=notes&text=needle");
    await expect(offsets(page)).toHaveText(["2", "1", "0"]);
    await follow(page, "Export");
    expect(parseLines(await download(page)).map((line) => line.value)).toEqual(notes);
    // The first megabyte has been sent when the last record fails.
    await field(page, "Leave out the records that the search cannot check").uncheck();
    await expect(download(page)).rejects.toThrow();
  });
});

test.describe(() => {
  test.use({ ownCluster: withRegistry, registryLogin: "console:hunter2", user: "carol" });

  test("a visitor uses only the schemas of permitted topics", { tag: "@secured" }, async ({ page, cluster, registry }) => {
    await Promise.all([cluster.createTopic("own"), cluster.createTopic("salaries")]);
    await registry.register("own-value", NOTE);
    await registry.register("salaries-value", { ...NOTE, fields: [{ name: "secret_bonus", type: "int" }] });
    await cluster.quorate(["acl", "add", "carol", "--operation=read,write", "--topic=own"]);
    await cluster.quorate(["acl", "add", "carol", "--operation=describe", "--topic=salaries"]);
    await expect(async () => {
      await page.goto(`/records/produce?topic=own&value=${encodeURIComponent('{"n":1,"text":"a"}')}`);
      expect(await field(page, "Value format").inputValue()).toBe("registry");
    }).toPass();
    await press(page, "Produce");
    await expect(page.locator(".json")).toContainText('"n": 1');
    expect(await page.content()).not.toContain("hunter2");
    await page.goto("/records/produce?topic=salaries");
    await expect(field(page, "Value format")).toHaveValue("");
    const edit = "/record/edit?topic=own&partition=0&offset=0";
    for (const [path, form, status] of [
      ["/records/produce?topic=salaries", { "value-encoding": "registry" }, 403],
      ["/records/produce?topic=own", { "value-encoding": "subject:salaries-value" }, 400],
      [edit, { "value-encoding": "id:2" }, 400],
      [edit, { "value-encoding": "registry", to: "salaries" }, 403],
    ]) {
      const response = await page.request.post(path, { form: { ...form, value: "{}" } });
      expect([response.status(), (await response.text()).includes("secret_bonus")], path).toEqual([status, false]);
    }
    await page.goto("/records?topic=own&value-format=id:2");
    await expect(page.getByRole("main")).toContainText("only the schemas of a topic's own records");
    await cluster.produce("salaries", ["1"]);
    expect((await page.request.get("/records/download?topic=salaries")).status()).toBe(403);
  });
});

test("without a registry the id is shown, and internal topics are decoded", async ({ page, cluster }) => {
  await cluster.createTopic("schemas-none");
  await cluster.produce("schemas-none", [note(7, 1, "Some Text")]);
  await page.goto("/records?topic=schemas-none&text=sOME");
  await expect(page.locator("#rows .schema")).toHaveText(["schema #7"]);
  await expect(page.locator("#notices")).toContainText("set quorate.console.schema.registry.url");
  await cluster.quorate(["consume", "schemas-none", "--group=schemas-<b>group", "--max=1"]);
  await page.goto("/records?topic=__consumer_offsets&text=SCHEMAS-NONE");
  await expect(page.locator("#rows")).toContainText(/schemas-<b>group.*"offset":1/);
});

test("an export has the whole result, as its command has, and produce reads it back", async ({ page, cluster }) => {
  await Promise.all(["schemas-export", "schemas-import"].map((name) => cluster.createTopic(name, { partitions: 2 })));
  const record = (/** @type {number} */ n) => ({ key: `k${n % 2}`, value: `${HOSTILE} ${n}`, headers: [["h", null]] });
  await cluster.produce("schemas-export", Array.from({ length: 140 }, (_, n) => record(n)), { partition: 1 });
  await cluster.transact("schemas-export", "schemas-export", ["k1=aborted", "abort", "k1=committed", "commit"]);
  await page.goto("/records?topic=schemas-export&key=k1&from=oldest");
  await follow(page, "Export");
  const all = await download(page);
  expect(parseLines(all)).toHaveLength(71);
  expect((await cluster.shell(await shownCommand(page))).split("\n").sort()).toEqual(all.split("\n").sort());
  await field(page, "Records").selectOption("The listed 50 records");
  expect(parseLines(await download(page))).toEqual(parseLines(all).slice(1, 51));
  await cluster.quorate(["produce", "schemas-import", "--input=jsonl"], { input: all });
  const imported = await (await page.request.get("/records/download?topic=schemas-import")).text();
  const portable = (/** @type {string} */ text) => parseLines(text).map((line) => ({ ...line, topic: 0, offset: 0 }));
  expect(portable(imported)).toEqual(portable(all));
});

test("a record is sent again with its bytes, also where an edit leaves them", async ({ page, cluster }) => {
  await Promise.all(["schemas-send", "schemas-copy"].map((name) => cluster.createTopic(name)));
  const headers = [["a", "\0\n"], ["a", null], ["b", HOSTILE]];
  await cluster.produce("schemas-send", [{ key: "", value: "\0\r\u00ff", headers, timestamp: Date.now() - 60_000 }]);
  const [original] = await contents(cluster, "schemas-send");
  await page.goto("/record?topic=schemas-send&partition=0&offset=0");
  await follow(page, "Send again");
  await press(page, "Send");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Partition 0, offset 1");
  await page.goto("/record/send?topic=schemas-send&partition=0&offset=0");
  await field(page, "Topic").fill("schemas-copy");
  await field(page, "Keep the timestamp").check();
  await cluster.shell(await shownCommand(page));
  await press(page, "Send");
  const times = parseLines(await cluster.quorate(["consume", "schemas-copy", "--json"])).map((line) => line.timestamp);
  expect(times.map((time) => Date.now() - time >= 60_000)).toEqual([true, true]);

  await follow(page, "Edit and send");
  await expect(field(page, "Value")).toHaveValue("000dc3bf");
  await press(page, "Send");
  expect(await contents(cluster, "schemas-send")).toEqual([original, original]);
  expect(await contents(cluster, "schemas-copy")).toEqual([original, original, original]);
  await follow(page, "Edit and send");
  await field(page, "Value").fill("edited");
  await press(page, "Send");
  await expect(page.locator("form [role=alert]")).toContainText("the value is not encoded");
  await field(page, "Value format").selectOption("Text");
  await press(page, "Send");
  expect((await contents(cluster, "schemas-copy"))[3]).toMatchObject({ key: "", value: "edited", headers: original.headers });
});
