import * as kafka from "../../../src/protocols/kafka/messages/index.ts";
import type { Interview } from "./interview.ts";

const user = (entityName: string | null) => ({ entityType: "user", entityName });
const client = (entityName: string | null) => ({ entityType: "client-id", entityName });
const set = (value: number, key = "producer_byte_rate") => ({ key, value, remove: false });
const remove = (key: string) => ({ key, value: 0, remove: true });

const exact = (entityType: string, match: string) => ({ entityType, matchType: 0, match });
const byDefault = (entityType: string) => ({ entityType, matchType: 1, match: null });
const any = (entityType: string) => ({ entityType, matchType: 2, match: null });

/** One entity for each level of precedence. */
const ENTITIES = [user("ann"), user(null), undefined]
  .flatMap((first) => [client("app"), client(null), undefined].map((second) => [first, second]))
  .map((parts) => parts.filter((part) => part !== undefined))
  .filter((entity) => entity.length > 0);

const ANN = [user("ann")];

const ALTERATIONS = {
  "of nothing": [{ entity: ANN, ops: [] }],
  "without an entity": [{ entity: [], ops: [set(1)] }],
  "with an empty name": [{ entity: [client("")], ops: [set(1)] }],
  "with two users": [{ entity: [user("ann"), user("bob")], ops: [set(1)] }],
  "of an unknown type": [{ entity: [{ entityType: "topic", entityName: "a" }], ops: [set(1)] }],
  "of an address": [
    {
      entity: [{ entityType: "ip", entityName: "127.0.0.1" }],
      ops: [set(1, "connection_creation_rate")],
    },
  ],
  "of an unknown key": [{ entity: ANN, ops: [set(1, "speed")] }],
  "of the request time": [{ entity: ANN, ops: [set(50, "request_percentage")] }],
  "that deletes an unknown key": [{ entity: ANN, ops: [remove("speed")] }],
  "with a repeated key": [{ entity: ANN, ops: [set(1), set(2)] }],
  "with a repeated entity": [1, 2].map((rate) => ({ entity: ANN, ops: [set(rate)] })),
  "beside an invalid entry": [0, 1].map((rate) => ({
    entity: [user(`u${rate}`)],
    ops: [set(rate)],
  })),
  ...Object.fromEntries(
    [0, -1, 1.5, NaN, Infinity, 2 ** 63, 1e19].map((rate) => [
      `to ${rate}`,
      [{ entity: ANN, ops: [set(rate)] }],
    ]),
  ),
};

const FILTERS = {
  all: [],
  "a user": [exact("user", "ann")],
  "an unknown user": [exact("user", "bob")],
  "the default user": [byDefault("user")],
  "any user": [any("user")],
  "a client id": [exact("client-id", "app")],
  "the default client id of any user": [byDefault("client-id"), any("user")],
  addresses: [any("ip")],
  "addresses and users": [any("ip"), any("user")],
  "an unknown type": [any("topic")],
  "an empty type": [any("")],
  "a repeated type": [any("user"), any("user")],
  "an exact match without a name": [{ ...any("user"), matchType: 0 }],
  "a default with a name": [{ ...exact("user", "ann"), matchType: 1 }],
  "any user with a name": [{ ...exact("user", "ann"), matchType: 2 }],
  "an unknown match type": [{ ...any("user"), matchType: 3 }],
};

export async function askAboutQuotas(interview: Interview): Promise<void> {
  const { ALTER_CLIENT_QUOTAS: ALTER, DESCRIBE_CLIENT_QUOTAS: DESCRIBE } = kafka;
  const untilThereAre = (count: number): Promise<void> =>
    interview.until(
      DESCRIBE,
      1,
      { components: [] },
      ({ entries }) => entries?.flatMap(({ values }) => values).length === count,
    );
  for (const [title, entries] of Object.entries(ALTERATIONS)) {
    await interview.ask(`AlterClientQuotas ${title}`, ALTER, 1, { entries, validateOnly: true });
  }
  await interview.askInAll("DescribeClientQuotas", DESCRIBE, { components: [] });

  // The rates are so high that they do not delay these requests.
  const entries = ENTITIES.map((entity, at) => ({
    entity,
    ops: [set(1e9 + at), set(2e9 + at, "consumer_byte_rate")],
  }));
  await interview.askInAll("AlterClientQuotas", ALTER, { entries });
  await interview.ask("AlterClientQuotas that deletes a key", ALTER, 1, {
    entries: [{ entity: ANN, ops: [remove("consumer_byte_rate")] }],
  });
  await untilThereAre(2 * ENTITIES.length - 1);
  for (const [title, components] of Object.entries(FILTERS)) {
    await interview.ask(`DescribeClientQuotas of ${title}`, DESCRIBE, 1, { components });
    const strictly = { components, strict: true };
    await interview.ask(`DescribeClientQuotas of ${title}, strictly`, DESCRIBE, 1, strictly);
  }

  const ops = [remove("producer_byte_rate"), remove("consumer_byte_rate")];
  await interview.ask("AlterClientQuotas that deletes all", ALTER, 1, {
    entries: ENTITIES.map((entity) => ({ entity, ops })),
  });
  await untilThereAre(0);
}
