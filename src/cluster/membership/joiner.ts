import { backoffMs, below, Deferred, invalid, ProglogError, sleep } from "#base";
import type { Clock, Observer, Random } from "#base";
import type { Address } from "#cluster/gossip";
import type { Addresses } from "./dependencies.ts";
import * as limits from "./limits.ts";

export interface JoinerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly addresses: Addresses;
  /** Own address, which is skipped: a DNS name can stand for all members. */
  readonly own: Address;
  /** Exchanges the state with the member at an address. Rejects with the reason. */
  readonly exchange: (to: Address, ignoreOld: boolean) => Promise<void>;
}

/** Resolves the names of seeds and joins through them, once or until one has answered. */
export class Joiner {
  readonly #deps: JoinerDeps;

  constructor(deps: JoinerDeps) {
    this.#deps = deps;
  }

  /**
   * Tries each address once, and resolves to the number of joined members. Rejects with `UNAVAILABLE` if there is none, and
   * `INVALID_ARGUMENT` for an invalid address.
   */
  async once(addresses: readonly string[], ignoreOld: boolean): Promise<number> {
    const attempt = new Attempt(addresses.map(parseSeed));
    await this.#run(attempt, ignoreOld);
    return resultOf(attempt);
  }

  /**
   * Tries until a member has answered, with increasing pauses. Names are resolved again for each try, and some addresses of
   * `remembered` are tried too. Resolves to the number of joined members, or 0 if the signal was aborted.
   */
  async untilJoined(
    addresses: readonly string[],
    signal: AbortSignal,
    remembered: readonly string[] = [],
  ): Promise<number> {
    const { observer, random } = this.#deps;
    addresses.forEach(parseSeed);
    for (let attempt = 1; !signal.aborted; attempt++) {
      const some = draw(remembered, limits.rememberedTriedMax, random);
      const seeds = [...addresses, ...some];
      const joined = await this.#first(seeds).catch((error: unknown) => {
        const level = attempt === 1 ? "warn" : "debug";
        observer.log(level, "gossip.join-failed", { attempt, error: sentenceOf(error) });
      });
      if (joined === undefined) await this.pause(this.#backOff(attempt), signal);
      else {
        observer.log("info", "gossip.joined", { seeds: seeds.join(","), joined, attempt });
        return joined;
      }
    }
    return 0;
  }

  /** Joins through those `addresses` that are not in `known`. Ignores failures. */
  async meet(addresses: readonly string[], known: readonly Address[]): Promise<void> {
    const { addresses: form, observer } = this.#deps;
    const keyOf = (ip: Uint8Array, port: number): string => `${form.format(ip)} ${port}`;
    const others = new Set(known.map(({ ip, port }) => keyOf(ip, port)));
    const attempt = new Attempt(addresses.map(parseSeed));
    const isKnown = (ip: Uint8Array, port: number): boolean => others.has(keyOf(ip, port));
    await this.#run(attempt, false, isKnown);
    const { joined } = attempt;
    if (joined > 0) observer.log("info", "gossip.met", { seeds: addresses.join(","), joined });
  }

  /** Resolves when the first seed has answered, so that unreachable ones cause no delay. */
  async #first(addresses: readonly string[]): Promise<number> {
    const attempt = new Attempt(addresses.map(parseSeed));
    await Promise.race([this.#run(attempt, false), attempt.first]);
    attempt.seeds.length = 0;
    return resultOf(attempt);
  }

  /** Tries all seeds, `limits.joinsAtOnceMax` at a time. */
  async #run(
    attempt: Attempt,
    ignoreOld: boolean,
    isLeftOut: (ip: Uint8Array, port: number) => boolean = () => false,
  ): Promise<void> {
    const work = async (): Promise<void> => {
      for (let seed = attempt.seeds.shift(); seed !== undefined; seed = attempt.seeds.shift()) {
        await this.#try(attempt, seed, ignoreOld, isLeftOut);
      }
    };
    await Promise.all(Array.from({ length: limits.joinsAtOnceMax }, work));
  }

  async #try(
    attempt: Attempt,
    { host, port }: Seed,
    ignoreOld: boolean,
    isLeftOut: (ip: Uint8Array, port: number) => boolean,
  ): Promise<void> {
    const found = await this.#deps.addresses.resolve(host).catch((error: unknown) => {
      attempt.failures.push(`${host}: ${sentenceOf(error)}`);
      return [];
    });
    if (found.length === 0) attempt.failures.push(`${host}: the name has no address`);
    const others = found.filter((ip) => !this.#isOwn(ip, port));
    if (others.length < found.length)
      attempt.failures.push(`${host}:${port}: this is the address of this server`);
    const tries = others
      .filter((ip) => !isLeftOut(ip, port))
      .map((ip) =>
        this.#deps.exchange({ ip, port }, ignoreOld).then(
          () => attempt.succeed(),
          (error: unknown) => attempt.failures.push(`${host}:${port}: ${sentenceOf(error)}`),
        ),
      );
    await Promise.all(tries);
  }

  #isOwn(ip: Uint8Array, port: number): boolean {
    const { own, addresses } = this.#deps;
    return port === own.port && addresses.format(ip) === addresses.format(own.ip);
  }

  /** Doubles up to a maximum. Half of it is random, so that the members of a cluster do not retry at the same time. */
  #backOff(attempt: number): number {
    const longest = backoffMs(attempt, limits.joinRetryMsMin, limits.joinRetryMsMax);
    return longest * (0.5 + below(this.#deps.random, 50) / 100);
  }

  /** Resolves after `ms`, or when the signal is aborted. */
  pause(ms: number, signal: AbortSignal): Promise<void> {
    return sleep(this.#deps.clock, ms, signal);
  }
}

interface Seed {
  readonly host: string;
  readonly port: number;
}

/** The seeds that are left to try, and the results of the others. */
class Attempt {
  readonly seeds: Seed[];
  readonly seedsCount: number;
  readonly failures: string[] = [];
  joined = 0;
  readonly #first = new Deferred<void>();

  constructor(seeds: readonly Seed[]) {
    this.seeds = [...seeds];
    this.seedsCount = seeds.length;
  }

  get first(): Promise<void> {
    return this.#first.promise;
  }

  succeed(): void {
    this.joined += 1;
    this.#first.resolve();
  }
}

function resultOf({ joined, seedsCount, failures }: Attempt): number {
  if (joined === 0 && seedsCount > 0) {
    throw new ProglogError("UNAVAILABLE", failures.join("; "));
  }
  return joined;
}

/** Up to `count` random elements. */
function draw(texts: readonly string[], count: number, random: Random): string[] {
  const left = [...texts];
  const drawn: string[] = [];
  while (drawn.length < count && left.length > 0) {
    drawn.push(...left.splice(below(random, left.length), 1));
  }
  return drawn;
}

/** Whether the text is a valid address of a seed: `host:port`, with an IPv6 host in brackets. */
export function isSeed(text: string): boolean {
  try {
    parseSeed(text);
    return true;
  } catch {
    return false;
  }
}

/** Parses `host:port`, with an IPv6 host in brackets. The default is Serf's port. */
function parseSeed(text: string): Seed {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:[\]/]+))(?::(\d{1,5}))?$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? SERF_PORT);
  if (host === undefined || port > 65_535 || port === 0) {
    throw invalid(`${text} is not an address of a server: use host:port`);
  }
  return { host, port };
}

const SERF_PORT = 7946;

function sentenceOf(error: unknown): string {
  return ProglogError.from(error).message;
}
