import { isQuotaRate, QUOTA_RATES, quotaEntityOf, QUOTAS_TOPIC, unsupportedFormat } from "#base";
import type { ClientQuota } from "#base";
import type { AppliedQuota, QuotaKey } from "#server/service";

/** One half of an entity as a map key. A name has a prefix, so that no name equals `NONE` or `DEFAULT`. */
type Part = string;
const NONE: Part = "";
const DEFAULT: Part = "*";
const named = (name: string): Part => `=${name}`;

const FORMAT_VERSION = 1;

/** The user name under which quotas apply to a client that has not authenticated. The ACL uses the same name. */
const ANONYMOUS = "anonymous";

/** An immutable set of quotas. */
export class QuotaTable {
  /** Sorted by user, then by client id. */
  readonly quotas: readonly ClientQuota[];
  readonly #byUser = new Map<Part, Map<Part, ClientQuota>>();

  /** Applies the changes in order. An absent rate keeps its earlier value, and a rate of 0 is deleted. */
  constructor(changes: readonly ClientQuota[] = []) {
    for (const change of changes) this.#apply(change);
    this.quotas = inKeyOrder(this.#byUser).flatMap(inKeyOrder);
  }

  /** Throws `UNSUPPORTED_FORMAT` unless `value` is a result of `encode`. */
  static decode(value: Uint8Array | null | undefined): QuotaTable {
    const stored = parsed(value);
    if (stored?.version === FORMAT_VERSION && Array.isArray(stored.quotas)) {
      const quotas: unknown[] = stored.quotas;
      if (quotas.every(isQuota)) return new QuotaTable(quotas);
    }
    throw unsupportedFormat(
      `the last record of ${QUOTAS_TOPIC} is not a valid list of quotas: if a newer release wrote it, upgrade this server; otherwise run "proglog topic delete ${QUOTAS_TOPIC} --force", and set the quotas again`,
    );
  }

  encode(): Buffer {
    return Buffer.from(JSON.stringify({ version: FORMAT_VERSION, quotas: this.quotas }));
  }

  with(changes: readonly ClientQuota[]): QuotaTable {
    return new QuotaTable([...this.quotas, ...changes]);
  }

  /** See `ClientQuotas.quotaOf`. The order of the two loops is Kafka's precedence. */
  quotaOf(key: QuotaKey, principal: string, clientId: string): AppliedQuota | undefined {
    const field = key === "producer_byte_rate" ? "producerByteRate" : "consumerByteRate";
    const user = principal || ANONYMOUS;
    for (const userPart of [named(user), DEFAULT, NONE]) {
      const byClient = this.#byUser.get(userPart);
      if (byClient === undefined) continue;
      for (const clientPart of [named(clientId), DEFAULT, NONE]) {
        const bytesPerSecond = byClient.get(clientPart)?.[field];
        if (bytesPerSecond === undefined) continue;
        const sharers = [userPart === NONE ? null : user, clientPart === NONE ? null : clientId];
        return { bytesPerSecond, bucket: JSON.stringify(sharers) };
      }
    }
    return undefined;
  }

  #apply(change: ClientQuota): void {
    const userPart = partOf(change.user, change.defaultUser);
    const clientPart = partOf(change.clientId, change.defaultClientId);
    const byClient = this.#byUser.get(userPart) ?? new Map<Part, ClientQuota>();
    this.#byUser.set(userPart, byClient);
    const before = byClient.get(clientPart);
    const producerByteRate = change.producerByteRate ?? before?.producerByteRate;
    const consumerByteRate = change.consumerByteRate ?? before?.consumerByteRate;
    if (!producerByteRate && !consumerByteRate) {
      byClient.delete(clientPart);
      return;
    }
    byClient.set(clientPart, {
      ...quotaEntityOf(change),
      ...(producerByteRate && { producerByteRate }),
      ...(consumerByteRate && { consumerByteRate }),
    });
  }
}

function partOf(name: string | undefined, isDefault: boolean | undefined): Part {
  return isDefault ? DEFAULT : name ? named(name) : NONE;
}

function inKeyOrder<Value>(map: ReadonlyMap<Part, Value>): Value[] {
  return [...map].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, value]) => value);
}

function parsed(value: Uint8Array | null | undefined): Record<string, unknown> | null {
  try {
    return JSON.parse(Buffer.from(value ?? []).toString()) as Record<string, unknown> | null;
  } catch {
    return null;
  }
}

function isQuota(value: unknown): value is ClientQuota {
  if (typeof value !== "object" || value === null) return false;
  const quota: ClientQuota = value;
  return (
    [quota.user, quota.clientId].every((name) => typeof (name ?? "") === "string") &&
    QUOTA_RATES.every(([field]) => isQuotaRate(quota[field] ?? 1))
  );
}
