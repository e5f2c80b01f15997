/** The transactions of Kafka's producers, for operators. */
import { asWholeNumber, fieldOf } from "../api/index.ts";
import type { GatewayContext } from "./context.ts";
import { readQuery } from "./exchange.ts";
import type { Exchange } from "./exchange.ts";
import { controlIn, readFields, snakeCased, textIn, UINT32_MAX } from "./groups.ts";

const OF_ABORT: ReadonlySet<string> = new Set(["transactional_id", "first_index"]);

/** `GET /v1/transactions?topic=&limit=`: the open transactions, the oldest first. */
export async function listTransactions(context: GatewayContext, exchange: Exchange): Promise<void> {
  const query = readQuery(exchange.search, ["topic", "limit"]);
  const request = {
    inTopic: query.get("topic") ?? "",
    limit: asWholeNumber(query.get("limit") ?? "0", "limit", UINT32_MAX),
  };
  const control = controlIn(context, "transactions");
  exchange.json(200, snakeCased(await control.ask("ListTransactions", request, exchange.access)));
}

/** `POST /v1/transactions/abort` with `{"transactional_id", "first_index"}`. */
export async function abortTransaction(context: GatewayContext, exchange: Exchange): Promise<void> {
  const control = controlIn(context, "transactions");
  const body = await readFields(context, exchange, OF_ABORT);
  const request = {
    transactionalId: textIn(body, "transactional_id"),
    // As over gRPC, 0 is the same as no index.
    firstIndex: asWholeNumber(fieldOf(body, "first_index") ?? 0, "first_index") || undefined,
  };
  exchange.proposed = true;
  exchange.json(200, await control.ask("AbortTransaction", request, exchange.access));
}
