import { readdirSync } from "node:fs";
import { commandExists, isRoot } from "../../support/require.ts";
import { run } from "./mounts.ts";

/** The properties of a slow link, for everything that one host sends. */
export interface Slowness {
  /** Packets beyond this rate are queued, which causes the delay. */
  readonly bytesPerSecond: number;
  /** A packet that would be queued for longer is lost. */
  readonly waitMsMax: number;
  /** The share of packets that are lost at random. */
  readonly lossPercent: number;
}

/** A host of a simulated network: a network namespace with its own address. */
export interface NetworkHost {
  readonly address: string;
  /** A program with arguments that runs another one on this host. */
  readonly under: readonly string[];
}

/** The largest packet that passes a link with a wrong MTU. */
export const PACKET_BYTES_MAX = 1_400;

/** The address range for network tests (RFC 2544), which is not used otherwise. */
const PREFIX = "198.18";
const NETWORKS_MAX = 256;
const NAME = /^proglog-(\d+)-/;
const NAMESPACES = "/run/netns";

/** Drops incoming packets of the hosts in the set, so that the sender gets no error. */
const FILTER = `
  add table inet links
  add set inet links lost { type ipv4_addr; }
  add chain inet links in { type filter hook input priority 0; }
  add chain inet links chance
  add rule inet links in ip saddr @lost drop
  add rule inet links in jump chance`;

/**
 * Hosts on one Ethernet, each in a network namespace. This process is connected too, and is never
 * cut off. Cut links drop packets silently, so no host detects a closed connection.
 */
export class Network implements Disposable {
  readonly hosts: readonly NetworkHost[];
  readonly #names: readonly string[];
  readonly #switch: string;
  readonly #slow = new Set<number>();

  /** Requires `networkNamespaces()`. */
  constructor(count: number) {
    removeLeftovers();
    const number = freeNumber();
    const name = `proglog-${process.pid}-${number}`;
    this.#switch = `${name}-switch`;
    this.#names = Array.from({ length: count }, (_, at) => `${name}-${at}`);
    this.hosts = this.#names.map((host, at) => ({
      address: `${PREFIX}.${number}.${at + 1}`,
      under: ["ip", "netns", "exec", host],
    }));
    try {
      this.#build(`plg${number}`, `${PREFIX}.${number}.254`);
    } catch (error) {
      this[Symbol.dispose]();
      throw error;
    }
  }

  /**
   * Drops the packets that one host sends to the other; with `both`, also in the other direction.
   */
  cut(from: number, to: number, ways: "one" | "both" = "both"): void {
    this.#filter(to, `add element inet links lost { ${this.#host(from).address} }`);
    if (ways === "both") this.cut(to, from, "one");
  }

  /** Drops the packets that one host sends to a port of the other, as a firewall does. Other connections work. */
  block(from: number, to: number, port: number): void {
    const blocked = `ip saddr ${this.#host(from).address} tcp dport ${port}`;
    this.#filter(to, `add rule inet links chance ${blocked} drop`);
  }

  /** Drops the large packets that one host sends to the other, and tells neither. */
  dropLarge(from: number, to: number): void {
    const large = `ip saddr ${this.#host(from).address} meta length > ${PACKET_BYTES_MAX}`;
    this.#filter(to, `add rule inet links chance ${large} drop`);
  }

  /** Slows down everything that this host sends. */
  slow(at: number, { bytesPerSecond, waitMsMax, lossPercent }: Slowness): void {
    const rate = ["rate", `${bytesPerSecond}bps`, "burst", "3000", "latency", `${waitMsMax}ms`];
    this.#tc("replace", at, "tbf", ...rate);
    this.#slow.add(at);
    const { address } = this.#host(at);
    const lost = `ip saddr ${address} numgen random mod 100 < ${lossPercent} drop`;
    for (const to of this.hosts.keys()) {
      if (to !== at) this.#filter(to, `add rule inet links chance ${lost}`);
    }
  }

  /** Removes all cuts and delays. */
  heal(): void {
    for (const at of this.hosts.keys()) {
      this.#filter(at, "flush set inet links lost; flush chain inet links chance");
    }
    for (const at of this.#slow) this.#tc("delete", at);
    this.#slow.clear();
  }

  /** The programs on the hosts must have ended before. */
  [Symbol.dispose](): void {
    for (const name of [...this.#names, this.#switch]) remove(name);
  }

  #build(device: string, address: string): void {
    run("ip", "netns", "add", this.#switch);
    run("ip", "-n", this.#switch, "link", "add", "bridge", "type", "bridge");
    run("ip", "-n", this.#switch, "link", "set", "bridge", "up");
    this.#plug(device, String(process.pid));
    run("ip", "address", "add", `${address}/24`, "dev", device);
    run("ip", "link", "set", device, "up");
    for (const [at, name] of this.#names.entries()) {
      run("ip", "netns", "add", name);
      this.#plug("eth0", name);
      run("ip", "-n", name, "address", "add", `${this.#host(at).address}/24`, "dev", "eth0");
      for (const link of ["lo", "eth0"]) run("ip", "-n", name, "link", "set", link, "up");
      this.#filter(at, FILTER);
    }
  }

  /** Connects a device in a namespace, given by name or process id, to the switch. */
  #plug(device: string, namespace: string): void {
    const end = `to-${namespace.split("-").at(-1) ?? ""}`;
    const peer = ["peer", "name", device, "netns", namespace];
    run("ip", "-n", this.#switch, "link", "add", end, "type", "veth", ...peer);
    run("ip", "-n", this.#switch, "link", "set", end, "master", "bridge", "up");
  }

  #host(at: number): NetworkHost {
    const host = this.hosts[at];
    if (host === undefined) throw new Error(`there is no host ${at}`);
    return host;
  }

  #filter(at: number, commands: string): void {
    run("ip", "netns", "exec", this.#names[at] ?? "", "nft", commands);
  }

  #tc(what: string, at: number, ...discipline: readonly string[]): void {
    run("tc", "-n", this.#names[at] ?? "", "qdisc", what, "dev", "eth0", "root", ...discipline);
  }
}

let known: boolean | undefined;

/** Whether this process may create networks, and the kernel supports the necessary features. */
export function networkNamespaces(): boolean {
  known ??= isRoot() && ["ip", "tc", "nft"].every(commandExists) && canBuild();
  return known;
}

function canBuild(): boolean {
  try {
    using network = new Network(2);
    network.cut(0, 1);
    network.slow(0, { bytesPerSecond: 1_000_000, waitMsMax: 100, lossPercent: 1 });
    network.heal();
    return true;
  } catch {
    return false;
  }
}

function freeNumber(): number {
  const devices = new Set(readdirSync("/sys/class/net"));
  // Distributes the numbers, because processes that start at the same time have adjacent ids.
  const at = (i: number): number => (process.pid + i * 37) % NETWORKS_MAX;
  const number = Array.from({ length: NETWORKS_MAX }, (_, i) => at(i));
  const free = number.find((each) => !devices.has(`plg${each}`));
  if (free === undefined) throw new Error(`there are ${NETWORKS_MAX} networks`);
  return free;
}

/** Removes the networks of processes that were killed before their cleanup. */
function removeLeftovers(): void {
  for (const name of namespaces()) {
    const pid = Number(NAME.exec(name)?.[1]);
    if (pid > 0 && !isRunning(pid)) remove(name);
  }
}

function remove(name: string): void {
  if (namespaces().includes(name)) run("ip", "netns", "delete", name);
}

function namespaces(): string[] {
  try {
    return readdirSync(NAMESPACES);
  } catch {
    // No namespace has been created yet.
    return [];
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}
