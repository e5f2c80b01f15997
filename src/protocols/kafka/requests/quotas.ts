/** DescribeClientQuotas and AlterClientQuotas (KIP-546), for the byte rates of users and client ids. */
import { checkQuotaEntity, isQuotaRate, ProglogError, QUOTA_RATES, rejected } from "#base";
import type { ClientQuota, QuotaEntity } from "#base";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { adminErrorOf, KAFKA_ERROR } from "../errors.ts";
import type { ALTER_CLIENT_QUOTAS, DESCRIBE_CLIENT_QUOTAS } from "../messages/index.ts";
import * as baseLimits from "../../../base/limits.ts";
import { mapElements } from "./elements.ts";

type Filter = RequestOf<typeof DESCRIBE_CLIENT_QUOTAS>;
type Alteration = RequestOf<typeof ALTER_CLIENT_QUOTAS>["entries"][number];
/** An entity in Kafka's form. A null name selects the default. */
type Entity = Alteration["entity"];

interface Outcome {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

const USER = "user";
const CLIENT_ID = "client-id";
const IP = "ip";

const MATCH = { exact: 0, default: 1, any: 2 } as const;

const DONE: Outcome = { errorCode: KAFKA_ERROR.none, errorMessage: null };

export async function describeClientQuotas(
  filter: Filter,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_CLIENT_QUOTAS>> {
  try {
    checkFilter(filter);
    const { control } = call.services;
    const { quotas } = await control.ask("ListQuotas", {}, call.access(), call.ending);
    const entries = quotas
      .map((quota) => ({ entity: kafkaEntityOf(quota), values: valuesOf(quota) }))
      .filter(({ entity }) => matches(entity, filter));
    return { ...DONE, entries };
  } catch (caught) {
    return { ...failureOf(caught), entries: null };
  }
}

/** Applies the valid entries together. As in Kafka, an invalid entry does not affect the others. */
export async function alterClientQuotas(
  { entries, validateOnly }: RequestOf<typeof ALTER_CLIENT_QUOTAS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ALTER_CLIENT_QUOTAS>> {
  const rejection = rejectionOf(entries, call);
  if (rejection !== undefined) {
    return {
      entries: await mapElements(call, entries, ({ entity }) => ({ entity, ...rejection })),
    };
  }
  const quotas: ClientQuota[] = [];
  const failures = await mapElements(call, entries, (entry) => {
    try {
      const change = changeOf(entry);
      if (QUOTA_RATES.some(([field]) => field in change)) quotas.push(change);
      return undefined;
    } catch (caught) {
      return failureOf(caught);
    }
  });
  const outcome = quotas.length === 0 ? DONE : await store(quotas, validateOnly, call);
  return {
    entries: entries.map(({ entity }, at) => ({
      entity: inKafkaOrder(entity),
      ...(failures[at] ?? outcome),
    })),
  };
}

function rejectionOf(entries: readonly Alteration[], call: KafkaCall): Outcome | undefined {
  // These two have short messages, because the response repeats them for each of up to 400,000 entries.
  if (!call.isAllowedSomewhere) {
    return { errorCode: KAFKA_ERROR.clusterDenied, errorMessage: 'this needs "administer"' };
  }
  if (entries.length <= baseLimits.quotasMax) return undefined;
  const errorMessage = `over ${baseLimits.quotasMax} entries`;
  return { errorCode: KAFKA_ERROR.invalidRequest, errorMessage };
}

async function store(
  quotas: readonly ClientQuota[],
  validateOnly: boolean,
  call: KafkaCall,
): Promise<Outcome> {
  try {
    await call.services.control.ask(
      "SetQuotas",
      { quotas, validateOnly },
      call.access(),
      undefined,
      call.sender,
    );
    return DONE;
  } catch (caught) {
    return failureOf(caught);
  }
}

function failureOf(caught: unknown): Outcome {
  const error = ProglogError.from(caught);
  return { errorCode: adminErrorOf(error), errorMessage: error.message };
}

function changeOf({ entity, ops }: Alteration): ClientQuota {
  const selected = entityOf(entity);
  const rates: { producerByteRate?: number; consumerByteRate?: number } = {};
  for (const { key, value, remove } of ops) {
    const field = QUOTA_RATES.find(([, name]) => name === key)?.[0];
    if (field === undefined) {
      // As in Kafka, deleting any key succeeds. Tools that manage quotas delete every key that they do not set.
      if (remove) continue;
      throw rejected(
        `proglog does not support the quota ${quoted(key)}: use producer_byte_rate or consumer_byte_rate`,
      );
    }
    if (field in rates) throw rejected(`the entry lists ${key} more than once`);
    if (!remove && !isQuotaRate(value)) {
      throw rejected(`${key} must be a positive whole number of bytes per second, not ${value}`);
    }
    rates[field] = remove ? 0 : value;
  }
  return { ...selected, ...rates };
}

function entityOf(entity: Entity): QuotaEntity {
  const names = new Map<string, string | null>();
  for (const { entityType, entityName } of entity) {
    if (entityType !== USER && entityType !== CLIENT_ID) throw rejected(unsupported(entityType));
    if (names.has(entityType)) throw rejected(`the entity has more than one ${entityType}`);
    if (entityName === "") throw rejected(`the ${entityType} of a quota cannot be empty`);
    names.set(entityType, entityName);
  }
  const user = names.get(USER);
  const clientId = names.get(CLIENT_ID);
  const selected = {
    ...(user === null ? { defaultUser: true } : user && { user }),
    ...(clientId === null ? { defaultClientId: true } : clientId && { clientId }),
  };
  checkQuotaEntity(selected);
  return selected;
}

function kafkaEntityOf({ user, defaultUser, clientId, defaultClientId }: QuotaEntity): Entity {
  return inKafkaOrder([
    ...(user || defaultUser ? [{ entityType: USER, entityName: user ?? null }] : []),
    ...(clientId || defaultClientId
      ? [{ entityType: CLIENT_ID, entityName: clientId ?? null }]
      : []),
  ]);
}

/** Kafka lists the client id before the user, and some programs compare the whole list. */
function inKafkaOrder(entity: Entity): Entity {
  return entity.length === 2 && entity[0]?.entityType === USER ? entity.toReversed() : entity;
}

/** Kafka lists the consumer's rate first. */
function valuesOf(quota: ClientQuota): { key: string; value: number }[] {
  return QUOTA_RATES.toReversed().flatMap(([field, key]) => {
    const value = quota[field];
    return value === undefined ? [] : { key, value };
  });
}

/** A filter for IP addresses is valid, and matches nothing. */
function checkFilter({ components }: Filter): void {
  const types = new Set<string>();
  for (const { entityType, matchType, match } of components) {
    if (entityType === "") throw rejected("a filter needs an entity type");
    if (![USER, CLIENT_ID, IP].includes(entityType)) {
      const details = { kafka: String(KAFKA_ERROR.unsupportedVersion) };
      throw new ProglogError("INVALID_ARGUMENT", unsupported(entityType), { details });
    }
    if (types.has(entityType)) throw rejected(`the filter lists ${entityType} more than once`);
    types.add(entityType);
    if (matchType < MATCH.exact || matchType > MATCH.any) {
      throw rejected(`there is no match type ${matchType}`);
    }
    if ((matchType === MATCH.exact) !== (match !== null)) {
      throw rejected("a filter needs a name for an exact match, and none for other match types");
    }
  }
  if (types.has(IP) && types.size > 1) {
    throw rejected("a filter cannot combine an IP address with a user or a client id");
  }
}

/** A strict filter excludes entities that have a type which the filter does not list. */
function matches(entity: Entity, { components, strict }: Filter): boolean {
  if (strict && entity.length !== components.length) return false;
  return components.every(({ entityType, matchType, match }) =>
    entity.some(
      (each) =>
        each.entityType === entityType && (matchType === MATCH.any || each.entityName === match),
    ),
  );
}

function unsupported(entityType: string): string {
  return `proglog has no quotas for the entity type ${quoted(entityType)}: use ${USER} or ${CLIENT_ID}`;
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, baseLimits.quotaNameCharsMax));
}
