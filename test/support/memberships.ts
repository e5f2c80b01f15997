import type { TestContext } from "node:test";
import { PROFILES } from "../../src/cluster/gossip/index.ts";
import type { Member } from "../../src/cluster/gossip/index.ts";
import { Membership } from "../../src/cluster/membership/index.ts";
import type { MembershipOptions } from "../../src/cluster/membership/index.ts";
import type { Observer } from "../../src/base/index.ts";
import {
  compileExpression,
  formatIp,
  GossipSocket,
  Keyring,
  resolveHost,
  serfCodec,
} from "../../src/cluster/transport/index.ts";

export interface MemberSettings extends Partial<
  Pick<MembershipOptions, "address" | "tags" | "profile" | "snapshot" | "onConflictLost">
> {
  readonly port?: number;
  readonly host?: string;
  readonly keys?: readonly Uint8Array[];
  readonly observer?: Observer;
  /** Resolves host names. Default: the system's resolver. */
  readonly resolve?: (host: string) => Promise<readonly Uint8Array[]>;
}

/** A gossip member on loopback, on a free port unless one is given, with its address. */
export interface RunningMember {
  readonly membership: Membership;
  readonly address: string;
  readonly port: number;
}

export async function startMember(
  t: TestContext,
  name: string,
  settings: MemberSettings = {},
): Promise<RunningMember> {
  const { port = 0, host = "127.0.0.1", keys = [], observer, ...others } = settings;
  const { resolve = resolveHost, ...rest } = others;
  const keyring = new Keyring(keys);
  const wire = await GossipSocket.open({ host, port, keyring, observer });
  const membership = await Membership.start({
    name,
    address: wire.address,
    tags: { role: "test" },
    profile: PROFILES.local,
    wire,
    keys: keyring,
    codec: serfCodec,
    compileExpression,
    addresses: { resolve, format: formatIp },
    observer,
    ...rest,
  });
  t.after(() => membership.close());
  const at = wire.address.port;
  const address = host.includes(":") ? `[${host}]:${at}` : `${host}:${at}`;
  return { membership, address, port: at };
}

export function statuses(membership: Membership): Record<string, Member["status"]> {
  return Object.fromEntries(membership.members().map(({ name, status }) => [name, status]));
}

/**
 * Resolves when the condition is true, which is checked after each event. Rejects with the last
 * state after the time limit.
 */
export async function until(
  membership: Membership,
  isSo: () => boolean,
  ms = 60_000,
): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    const end = (error?: Error): void => {
      clearTimeout(timer);
      unsubscribe();
      if (error === undefined) resolve();
      else reject(error);
    };
    const look = (): void => {
      if (isSo()) end();
    };
    const timer = setTimeout(() => {
      const was = JSON.stringify(statuses(membership));
      end(new Error(`not true after ${ms} ms: ${was}`));
    }, ms);
    const unsubscribe = membership.subscribe(() => queueMicrotask(look));
    look();
  });
}
