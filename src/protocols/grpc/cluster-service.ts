import type { handleUnaryCall } from "@grpc/grpc-js";
import { CONTROL_METHODS } from "#api/codecs";
import { DEFAULT_TOPIC } from "#base";
import type { Observer, ProglogError } from "#base";
import { mapMethods, METHODS } from "#api/methods";
import type { ControlMethodName } from "#api/methods";
import { callMethod } from "#server/service";
import type { MethodHost } from "#server/service";
import { signalOf, statusWith, unary } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import { clientOf, openCallOf, senderOf } from "./open-call.ts";

type Handlers = Readonly<Record<ControlMethodName, handleUnaryCall<Buffer, Buffer>>>;

/** The methods of `cluster.v1.Cluster` over one cluster. */
export class ClusterService {
  readonly #host: MethodHost;
  readonly #statusOf: StatusOf;
  #stopped: ProglogError | undefined;

  constructor(host: MethodHost, observer: Observer) {
    this.#host = host;
    this.#statusOf = statusWith(observer);
  }

  /** The implementation of `CLUSTER_METHODS` for `server.addService`. */
  handlers(): Handlers {
    return mapMethods((name) => this.#handlerFor(name));
  }

  /** Rejects further changes. `GetStatus` is still served. */
  stop(error: ProglogError): void {
    this.#stopped = error;
  }

  #handlerFor<Name extends ControlMethodName>(name: Name): Handlers[Name] {
    const { decodeRequest, encodeResponse } = CONTROL_METHODS[name];
    return unary(this.#statusOf, async (bytes, call) => {
      if (this.#stopped !== undefined && name !== "GetStatus") throw this.#stopped;
      const access = openCallOf(call)?.access;
      const request = decodeRequest(bytes);
      const result = await callMethod(
        this.#host,
        name,
        request,
        access,
        signalOf(call),
        senderOf(call),
      );
      const response = encodeResponse(result);
      if (METHODS[name].returnsRecords) {
        clientOf(call)?.consumed(request.log || DEFAULT_TOPIC, response.length);
      }
      return response;
    });
  }
}
