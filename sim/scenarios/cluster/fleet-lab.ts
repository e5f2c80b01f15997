import { Fleet, type FleetOptions } from "../../cluster/fleet.ts";
import type { Services, Host } from "../../cluster/host.ts";
import { Play } from "../../harness/index.ts";
import { QUIET, World } from "../../world/index.ts";

/** Whole servers in a scenario: the only faults are those of the script, and gossip is correct. */
export class FleetLab extends Play<Fleet> {
  constructor(options: Pick<FleetOptions, "hosts" | "expect">) {
    const rumours = { lieChance: 0, splitChance: 0 };
    super(new Fleet(new World(1), { ...options, rumours }, QUIET));
  }

  async leader(): Promise<Host> {
    const isLeading = (): boolean => this.cluster.leader()?.replica?.isLeading === true;
    await this.until("a server leads", isLeading);
    const leader = this.cluster.leader();
    if (leader === undefined) throw new Error(this.violations[0]?.message ?? "no server leads");
    return leader;
  }

  services(host: Host): Services {
    if (host.services === undefined) throw new Error(`${host.name} is not running`);
    return host.services;
  }

  /** Appends at any server; returns the offset, or undefined if the append failed. */
  async append(host: Host, value: string): Promise<number | undefined> {
    const bytes = new TextEncoder().encode(value);
    return (await this.answer(this.services(host).log.append({ value: bytes })))?.baseOffset;
  }
}
