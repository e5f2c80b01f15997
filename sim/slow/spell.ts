import { below, chance, type Random } from "../../src/base/index.ts";
import type { Fleet } from "../cluster/fleet.ts";
import type { Host } from "../cluster/host.ts";

const SYNC_MS = [300, 700, 1_200, 2_000] as const;
const ROUND_TRIP_MS = [150, 280, 500] as const;

/** A lasting fault under which the cluster must continue to work. */
export interface Spell {
  /** The longest fsync of every disk; 0 for fast disks. */
  readonly syncMs: number;
  /** Each fsync takes a random time up to `syncMs`, so each disk is at times the slowest. */
  readonly isUneven: boolean;
  readonly roundTripMs: number;
  /** The links of one server drop the large messages that it sends, or all large messages. */
  readonly drops: { readonly host: Host; readonly ways: "sent" | "both" } | undefined;
}

export const NO_SPELL: Spell = { syncMs: 0, isUneven: false, roundTripMs: 0, drops: undefined };

/** Consecutive numbers give a slow network, slow disks, a wrong MTU, and a mixture. */
export function drawSpell(number: number, random: Random, fleet: Fleet): Spell {
  const pick = <T>(of: readonly T[]): T => of[below(random, of.length)] as T;
  const disks = { syncMs: pick(SYNC_MS), isUneven: chance(random, 0.3) };
  const network = { roundTripMs: pick(ROUND_TRIP_MS) };
  const host = (chance(random, 0.8) ? fleet.leader() : undefined) ?? pick(fleet.machines);
  const mtu = { drops: { host, ways: pick(["sent", "both"] as const) } };
  const mixture = { ...disks, ...network, ...(chance(random, 0.5) && mtu) };
  return { ...NO_SPELL, ...[mixture, network, disks, mtu][number % 4] };
}

/** Replaces the current spell. */
export function applySpell(spell: Spell, random: Random, fleet: Fleet): void {
  const { syncMs, isUneven, roundTripMs, drops } = spell;
  fleet.world.note("spell", syncMs, roundTripMs, drops?.host.number);
  fleet.addedSyncMs = () => (isUneven ? below(random, syncMs) : syncMs);
  fleet.network.addedDelayMs = roundTripMs / 2;
  fleet.network.dropsLarge = (from, to) =>
    from === drops?.host.number || (drops?.ways === "both" && to === drops.host.number);
}

export function describeSpell({ syncMs, isUneven, roundTripMs, drops }: Spell): string {
  const parts: string[] = [];
  if (syncMs > 0) parts.push(`fsyncs of ${isUneven ? "up to " : ""}${syncMs} ms`);
  if (roundTripMs > 0) parts.push(`round trips of ${roundTripMs} ms`);
  if (drops !== undefined) {
    parts.push(`no large messages ${drops.ways === "both" ? "to or " : ""}from ${drops.host.name}`);
  }
  return parts.join(", ");
}
