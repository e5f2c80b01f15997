import type { handleUnaryCall } from "@grpc/grpc-js";
import { CONTROL_METHODS, mapControlMethods } from "../api/index.ts";
import type { ControlMethod, ControlMethodName } from "../api/index.ts";
import { checkNotInternal } from "../base/index.ts";
import type { Observer, ProglogError, TopicLookup } from "../base/index.ts";
import type { ClusterControl } from "../service/index.ts";
import { checkLogName, statusWith, unary } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import { openCallOf } from "./open-call.ts";

type Handlers = Readonly<Record<ControlMethodName, handleUnaryCall<Buffer, Buffer>>>;

/** The methods of `cluster.v1.Cluster` over one cluster. */
export class ClusterService {
  readonly #control: ClusterControl;
  readonly #topics: TopicLookup;
  readonly #statusOf: StatusOf;
  #stopped: ProglogError | undefined;

  constructor(control: ClusterControl, topics: TopicLookup, observer: Observer) {
    this.#topics = topics;
    this.#control = control;
    this.#statusOf = statusWith(observer);
  }

  /** The implementation of `CLUSTER_METHODS` for `server.addService`. */
  handlers(): Handlers {
    return mapControlMethods((name) => this.#answering(name));
  }

  /** Rejects further changes. `GetStatus` is still answered. */
  stop(error: ProglogError): void {
    this.#stopped = error;
  }

  #answering<Name extends ControlMethodName>(name: Name): Handlers[Name] {
    const method: ControlMethod<Name> = CONTROL_METHODS[name];
    return unary(this.#statusOf, async (bytes, call) => {
      if (this.#stopped !== undefined && name !== "GetStatus") throw this.#stopped;
      const request = method.decodeRequest(bytes);
      const access = openCallOf(call)?.access;
      if (method.scope === "records") {
        access?.check(request.log);
        checkNotInternal(request.log, this.#topics);
      } else if (method.scope === "topic") {
        const topic = method.topicOf(request);
        access?.check(topic);
        checkLogName(request.log);
        if (!method.allowsInternal) checkNotInternal(topic, this.#topics);
      } else {
        checkLogName(request.log);
      }
      return method.encodeResponse(await this.#control.ask(name, request, access));
    });
  }
}
