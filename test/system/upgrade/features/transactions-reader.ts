/**
 * Follows a topic with both clients of a version: `transactions-reader.ts MODULE ADDRESS TOPIC`. It runs in its own
 * process, like `upgrade-client.ts`. It sends a message for each record, until a record has the value `end`.
 * Then it reads the topic once more, without following it.
 */
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Browser from "../../../../src/clients/browser/index.ts";
import type * as Node from "../../../../src/clients/node/index.ts";

const [module = "", address = "", topic = ""] = process.argv.slice(2);
const browserModule = join(dirname(module), "..", "browser", "index.js");
const node = (await import(pathToFileURL(module).href)) as typeof Node;
const browser = (await import(pathToFileURL(browserModule).href)) as typeof Browser;
const client = node.connect(`ipv4:${address}`);
const topics = {
  node: client.topic(topic),
  browser: browser.connect(`http://${address}`).topic(topic),
};

// Open connections would keep this process alive after its parent was killed.
process.once("disconnect", () => process.exit());

await Promise.all(
  Object.entries(topics).map(async ([name, reader]) => {
    for await (const record of reader.records({ follow: true })) {
      process.send?.([`${name}, following`, record.text()]);
      if (record.text() === "end") break;
    }
    for await (const record of reader.records()) {
      process.send?.([name, record.text()]);
    }
  }),
);
await client.close();
process.send?.(["done", ""], () => process.disconnect());
