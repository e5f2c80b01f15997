import { status as grpcStatus } from "@grpc/grpc-js";
import { LOG_METHODS, toServiceError } from "#api/codecs";
import { ProglogError, withFields } from "#base";
import { InterceptedCall, type Next, type Status } from "./intercepted-call.ts";
import * as baseLimits from "../../base/limits.ts";

/** The error text of grpc-js for a message that exceeds the limit. */
const TOO_LARGE_PATTERN = /^Received message larger than max \((\d+) vs/;

const { Produce, ProduceStream, ProduceGroups, ProduceBatches } = LOG_METHODS;
const RECORDS: ReadonlySet<string> = new Set([
  Produce.path,
  ProduceStream.path,
  ProduceGroups.path,
]);

/**
 * Replaces the status that grpc-js sends for an oversized message with proglog's own size error. grpc-js sends that
 * status through its own call object, which only the first interceptor gets, so later interceptors never see it.
 * `onRejected` receives the replacement status.
 */
export function explainRejections(
  call: Next,
  path: string,
  onRejected?: (status: Status) => void,
): void {
  if (!RECORDS.has(path) && path !== ProduceBatches.path) return;
  const send = call.sendStatus.bind(call);
  call.sendStatus = (status) => {
    const bytes = TOO_LARGE_PATTERN.exec(status.details)?.[1];
    if (bytes === undefined) {
      send(status);
      return;
    }
    const rejection = withFields(toServiceError(tooLarge(path, bytes)), {
      code: grpcStatus.INVALID_ARGUMENT,
    });
    onRejected?.(rejection);
    send(rejection);
  };
}

function tooLarge(path: string, bytes: string): ProglogError {
  const isRecord = RECORDS.has(path);
  const bytesMax = isRecord ? baseLimits.largeRecordBytesMax : baseLimits.largeBatchBytesMax;
  return new ProglogError(
    isRecord ? "RECORD_TOO_LARGE" : "BATCH_TOO_LARGE",
    `the message is ${bytes} bytes, but the maximum ${isRecord ? "record" : "batch"} size is ${bytesMax}`,
    // Only the unary Produce gets `notAppended`. A streaming call may already have appended its earlier messages.
    { details: { bytes, bytesMax: String(bytesMax) }, notAppended: path === Produce.path },
  );
}

/**
 * The methods that `limitMessages` does not check. `Produce*` and `Work*` requests carry records, and so need the
 * higher size limit. `Consume` skips the check for speed: it is called frequently, and its request has no list fields.
 */
const MAY_BE_LARGE: ReadonlySet<string> = new Set(
  Object.entries(LOG_METHODS)
    .filter(([name]) => /^(Produce|Work|Consume$)/.test(name))
    .map(([, { path }]) => path),
);

/**
 * grpc-js has one message size limit for all methods. This applies the lower `grpcMessageBytesMax` to the methods
 * outside `MAY_BE_LARGE`, before a message is decoded.
 */
export function limitMessages(call: Next, path: string): Next {
  return MAY_BE_LARGE.has(path) ? call : new SmallMessagesCall(call);
}

class SmallMessagesCall extends InterceptedCall {
  override onReceiveMessage(message: unknown): void {
    const bytes = Buffer.isBuffer(message) ? message.length : 0;
    if (bytes <= baseLimits.grpcMessageBytesMax) {
      super.onReceiveMessage(message);
      return;
    }
    const details = `Received message larger than max (${bytes} vs ${baseLimits.grpcMessageBytesMax})`;
    this.sendStatus({ code: grpcStatus.RESOURCE_EXHAUSTED, details });
  }
}
