import type { handleUnaryCall } from "@grpc/grpc-js";
import { CONTROL_METHODS } from "#api/codecs";
import type { JobStreamName } from "#api/codecs";
import { DEFAULT_TOPIC } from "#base";
import type { Observer, ProglogError } from "#base";
import { mapMethods, METHODS } from "#api/methods";
import type { ControlMethodName, ControlResponse } from "#api/methods";
import { callMethod, handOverLarge, isQuery } from "#server/service";
import type { MethodHost } from "#server/service";
import { CallStream, held, scopeOf } from "./call-stream.ts";
import type { RequestScope } from "./call-stream.ts";
import { statusWith, unaryCounted } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import { clientOf, openCallOf, senderOf } from "./open-call.ts";
import type { DuplexCall } from "./produce-call.ts";
import { RequestStreams } from "./request-streams.ts";

type Handlers = Readonly<Record<ControlMethodName, handleUnaryCall<Buffer, Buffer>>>;

/** The methods of `cluster.v1.Cluster` and `cluster.v1.JobStreams` over one cluster. */
export class ClusterService {
  readonly #host: MethodHost;
  readonly #statusOf: StatusOf;
  readonly #streams = new RequestStreams();
  #stopped: ProglogError | undefined;

  constructor(host: MethodHost, observer: Observer) {
    this.#host = host;
    this.#statusOf = statusWith(observer);
  }

  /** The implementation of `CLUSTER_METHODS` for `server.addService`. */
  handlers(): Handlers {
    return mapMethods((name) =>
      unaryCounted(this.#statusOf, (request, call) => this.#respond(name, request, scopeOf(call))),
    );
  }

  /** The implementation of `JOB_STREAM_METHODS`. */
  streamHandlers(): Record<JobStreamName, (call: DuplexCall) => void> {
    const streaming = (name: "WaitForJobs" | "GetJob") => (call: DuplexCall) => {
      const stream = new CallStream(call, {
        respond: async (request, scope) => {
          const response = await this.#respond(name, request, scope);
          // For a unary call, an interceptor checks this.
          const rejection = openCallOf(call)?.access?.rejectionAfterWait();
          if (rejection !== undefined) throw rejection;
          return response;
        },
        onlyWaits: METHODS[name].longPoll === true,
        statusOf: this.#statusOf,
        onClose: this.#streams.onClose,
      });
      this.#streams.add(call, stream);
    };
    return { WaitForJobsStream: streaming("WaitForJobs"), GetJobStream: streaming("GetJob") };
  }

  /** Rejects further changes, and ends the streams. `GetStatus` is still served. */
  stop(error: ProglogError): void {
    this.#stopped = error;
    this.#streams.stop(error);
  }

  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- it ties the codec to the handler
  async #respond<Name extends ControlMethodName>(
    name: Name,
    bytes: Buffer,
    scope: RequestScope,
  ): Promise<Buffer> {
    if (this.#stopped !== undefined && name !== "GetStatus") throw this.#stopped;
    const { decodeRequest, encodeResponse } = CONTROL_METHODS[name];
    const { call, signal } = scope;
    const open = openCallOf(call);
    const sender = senderOf(call);
    const request = decodeRequest(bytes);
    const ask = (): Promise<ControlResponse<Name>> =>
      callMethod(this.#host, name, request, open?.access, signal(), sender);
    const respond = (result: ControlResponse<Name>): Buffer => {
      const response = encodeResponse(result);
      if (METHODS[name].returnsRecords) {
        clientOf(call)?.consumed(request.log || DEFAULT_TOPIC, response.length);
      }
      return held(scope, handOverLarge(response));
    };
    if (open === undefined || !isQuery(name, request)) return respond(await ask());
    return open.connection.responseSlots.query({ signal, sender }, ask, respond);
  }
}
