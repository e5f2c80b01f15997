import { below, chance } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { Lab, Place } from "../lab.ts";
import type { Fault, Stage } from "./stage.ts";

const HOLD_MS_MIN = 1_000;
const HOLD_MS_MAX = 7_000;

function cutBoth({ wires }: Lab, a: Place, b: Place): void {
  wires.cut(a.at, b.at);
  wires.cut(b.at, a.at);
}

async function holdAndHeal(stage: Stage): Promise<boolean> {
  await stage.hold(HOLD_MS_MIN, HOLD_MS_MAX);
  stage.lab.wires.heal();
  return true;
}

/** All servers in random order, often with the leader first. */
function shuffled({ lab, watch, random }: Stage): Place[] {
  const places = [...lab.core];
  for (let at = places.length - 1; at > 0; at--) swap(places, at, below(random, at + 1));
  const leader = watch.leader();
  const at = leader === undefined ? -1 : places.indexOf(leader);
  if (at > 0 && chance(random, 0.6)) swap(places, 0, at);
  return places;
}

function swap(places: Place[], a: number, b: number): void {
  const first = places[a] as Place;
  const second = places[b] as Place;
  places[a] = second;
  places[b] = first;
}

function between(random: Random, low: number, high: number): number {
  return low + below(random, high - low + 1);
}

const names = (places: readonly Place[]): string => places.map(({ name }) => name).join(", ");

/** Clients are never cut off, so they can read the answers of a partitioned server. */
export const NETWORK_FAULTS: readonly Fault[] = [
  {
    kind: "partition",
    track: "network",
    title: "a minority is partitioned in both directions",
    run(stage) {
      const places = shuffled(stage);
      const minority = places.splice(0, between(stage.random, 1, (places.length - 1) >> 1));
      stage.target = names(minority);
      for (const inside of minority) for (const other of places) cutBoth(stage.lab, inside, other);
      return holdAndHeal(stage);
    },
  },
  {
    kind: "one-way",
    track: "network",
    title: "one server cannot send, or cannot receive",
    run(stage) {
      const [one, ...others] = shuffled(stage);
      if (one === undefined) return Promise.resolve(false);
      const isDeaf = chance(stage.random, 0.5);
      stage.target = `${one.name} ${isDeaf ? "cannot receive" : "cannot send"}`;
      for (const { at } of others) {
        if (isDeaf) stage.lab.wires.cut(at, one.at);
        else stage.lab.wires.cut(one.at, at);
      }
      return holdAndHeal(stage);
    },
  },
  {
    kind: "partial",
    track: "network",
    title: "two servers cannot reach each other, and all others reach both",
    run(stage) {
      const [a, b] = shuffled(stage);
      if (a === undefined || b === undefined) return Promise.resolve(false);
      stage.target = names([a, b]);
      cutBoth(stage.lab, a, b);
      return holdAndHeal(stage);
    },
  },
  {
    kind: "slow-link",
    track: "network",
    title: "the messages of one server are delayed and partly lost",
    run(stage) {
      const [one] = shuffled(stage);
      if (one === undefined) return Promise.resolve(false);
      stage.target = one.name;
      const bytesPerSecond = between(stage.random, 30_000, 200_000);
      const lossPercent = between(stage.random, 0, 10);
      stage.lab.wires.slow(one.at, { bytesPerSecond, waitMsMax: 400, lossPercent });
      return holdAndHeal(stage);
    },
  },
  {
    kind: "flapping",
    track: "network",
    title: "one server is partitioned and reconnected once a second",
    async run(stage) {
      const [one, ...others] = shuffled(stage);
      if (one === undefined) return false;
      stage.target = one.name;
      for (let n = between(stage.random, 2, 5); n > 0 && !stage.isOver; n--) {
        for (const other of others) cutBoth(stage.lab, one, other);
        await stage.hold(400, 700);
        stage.lab.wires.heal();
        await stage.hold(400, 700);
      }
      return true;
    },
  },
];
