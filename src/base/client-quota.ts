/** The rules for client quotas that servers, clients and the console share. */
import { rejected } from "./errors.ts";
import type { ClientQuota } from "./gen/messages.ts";
import { quotaNameCharsMax, quotasMax } from "./limits.ts";

/** The clients to which a quota applies: a user, a client id, or both. Each can be a name or the default. */
export type QuotaEntity = Pick<
  ClientQuota,
  "user" | "defaultUser" | "clientId" | "defaultClientId"
>;

/** The rates of a quota, with their names in Kafka and in JSON. */
export const QUOTA_RATES = [
  ["producerByteRate", "producer_byte_rate"],
  ["consumerByteRate", "consumer_byte_rate"],
] as const;

/** Kafka stores a rate as a signed 64-bit number. Its highest value is 2^63 as a double. */
const RATE_MAX = 2 ** 63;

/** Whether a number can be stored as a rate. */
export function isQuotaRate(rate: number): boolean {
  return Number.isInteger(rate) && rate > 0 && rate <= RATE_MAX;
}

/** Copies only the fields of the entity that are set, so that equal entities have equal JSON. */
export function quotaEntityOf({
  user,
  defaultUser,
  clientId,
  defaultClientId,
}: { readonly [Field in keyof QuotaEntity]?: QuotaEntity[Field] | undefined }): QuotaEntity {
  return {
    ...(user && { user }),
    ...(defaultUser && { defaultUser }),
    ...(clientId && { clientId }),
    ...(defaultClientId && { defaultClientId }),
  };
}

export function isSameQuotaEntity(a: QuotaEntity, b: QuotaEntity): boolean {
  return JSON.stringify(quotaEntityOf(a)) === JSON.stringify(quotaEntityOf(b));
}

/** Describes an entity in a message. The names are quoted, so a name cannot be mistaken for a default. */
export function quotaEntityText(entity: QuotaEntity): string {
  const part = (
    kind: string,
    name: string | undefined,
    isDefault: boolean | undefined,
  ): string[] =>
    isDefault ? [`the default ${kind}`] : name ? [`${kind} ${JSON.stringify(name)}`] : [];
  return [
    ...part("user", entity.user, entity.defaultUser),
    ...part("client id", entity.clientId, entity.defaultClientId),
  ].join(" with ");
}

/** Throws `INVALID_ARGUMENT` unless the entity selects clients. */
export function checkQuotaEntity({
  user,
  defaultUser,
  clientId,
  defaultClientId,
}: QuotaEntity): void {
  if (!(user || defaultUser || clientId || defaultClientId)) {
    throw rejected("a quota needs a user, a client id, or the default for one of them");
  }
  if ((user && defaultUser) || (clientId && defaultClientId)) {
    const kind = user && defaultUser ? "user" : "client id";
    throw rejected(`a quota cannot be for both a named ${kind} and the default ${kind}`);
  }
  if (Math.max(user?.length ?? 0, clientId?.length ?? 0) > quotaNameCharsMax) {
    throw rejected(`a name in a quota can have at most ${quotaNameCharsMax} characters`);
  }
}

/** Throws `INVALID_ARGUMENT` unless these are valid changes for `SetQuotas`, where a rate of 0 deletes that rate. */
export function checkQuotaChanges(changes: readonly ClientQuota[]): void {
  if (changes.length > quotasMax) throw rejected(`a call can change at most ${quotasMax} quotas`);
  for (const change of changes) {
    checkQuotaEntity(change);
    if (QUOTA_RATES.every(([field]) => change[field] === undefined)) {
      throw rejected("a quota needs a producer byte rate, a consumer byte rate, or both");
    }
    for (const [field, name] of QUOTA_RATES) {
      const rate = change[field] ?? 0;
      if (rate === 0 || isQuotaRate(rate)) continue;
      throw rejected(`${name} must be a positive whole number of bytes per second, not ${rate}`);
    }
  }
}
