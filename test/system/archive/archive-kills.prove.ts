/** The leader is killed at the first request of its claim, then at the second, and so on into its uploads. */
import assert from "node:assert/strict";
import type { Deliver } from "../../../src/storage/archive/testing/store-proxy.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { until } from "../kafka/tools/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { assertSame, contentsOf } from "./contents.ts";
import { Lab, untilArchived } from "./lab.ts";
import { Shop } from "./shop.ts";

/** What becomes of the request: it is lost, takes effect at once, or after the next leader has archived. */
const FATES = ["lost", "applied", "late"] as const;
/** The requests of a claim, and of the first uploads. */
const POSITIONS = 24;
/** Kinds that need not be among those. Each is hit once more. */
const KINDS = ["PUT packs", "PUT tail", "PUT head", "GET head", "LIST", "DELETE"];
const FLAGS = [
  ...["--segment-bytes", "128KiB", "--kafka-group-delay", "0"],
  ...["--archive-interval", "100ms"],
];

function kindOf(method: string, url: string): string {
  if (method === "DELETE" || method === "POST") return "DELETE";
  if (url.includes("list-type")) return "LIST";
  return `${method} ${/\/shop\/([a-z]+)/.exec(url)?.[1] ?? "other"}`;
}

async function run(part: number): Promise<Figures> {
  const fate = FATES[part] ?? assert.fail();
  await using lab = await Lab.open();
  const location = lab.location("shop");
  await using cluster = await ClusterProcesses.start({
    folder: lab.folder,
    flags: [...FLAGS, "--archive", location],
    env: lab.env,
    hasKafka: true,
  });
  const address = cluster.addresses.join(",");
  await using operator = new ClusterClient(address);
  await using shop = await Shop.open(address, cluster.kafkaAddresses);
  await shop.progress(20);
  let archived = await untilArchived(address);
  const kills: Record<string, number> = {};

  const killAt = async (isChosen: (position: number, kind: string) => boolean): Promise<void> => {
    let position = 0;
    let release = (): void => undefined;
    let held: { readonly kind: string; readonly deliver: Deliver } | undefined;
    lab.proxy.intercept = (method, url) => {
      const kind = kindOf(method, url);
      if (!isChosen(position++, kind)) return undefined;
      lab.proxy.intercept = undefined;
      return (deliver) => {
        held = { kind, deliver };
        return new Promise<void>((resolve) => (release = resolve));
      };
    };
    await until("a transfer", () => operator.ask("TransferLeadership", { to: "" }));
    const { kind, deliver } = await until("the request", () => Promise.resolve(held));
    if (fate === "applied") await deliver();
    const leader = await cluster.leader();
    await cluster.end(leader, "SIGKILL");
    kills[kind] = (kills[kind] ?? 0) + 1;
    const index = await untilArchived(address);
    assert.ok(index >= archived, `the archived index fell from ${archived} to ${index}`);
    archived = index;
    if (fate === "late") await deliver();
    release();
    await Promise.all([cluster.run(leader), lab.run("archive", "verify", location)]);
  };
  for (let at = 0; at < POSITIONS; at++) await killAt((position) => position === at);
  for (const wanted of KINDS) await killAt((at, kind) => at >= POSITIONS && kind === wanted);

  await shop.progress(20);
  const { ends } = shop;
  await shop.stop();
  await untilArchived(address);
  await lab.run("archive", "verify", location);
  const restored = await lab.restoredContents(location);
  shop.assertPart(restored, ends);
  const records = assertSame(restored, await contentsOf(cluster.addresses[0] ?? ""));
  return { records, ...kills };
}

export const proof: Proof = {
  name: "archive-kills",
  title: "the leader is killed at each request to the store, and the archive stays whole",
  parts: FATES.length,
  run,
  summary(parts) {
    const kinds = new Set(parts.flatMap(Object.keys).filter((name) => name !== "records"));
    const each = [...kinds].toSorted().map((kind) => `${total(parts, kind)} at ${kind}`);
    const kills = [...kinds].reduce((sum, kind) => sum + total(parts, kind), 0);
    return `${kills} kills (${each.join(", ")}); ${total(parts, "records")} restored records compared`;
  },
};
