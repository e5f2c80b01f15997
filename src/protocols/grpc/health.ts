import { status } from "@grpc/grpc-js";
import type {
  sendUnaryData,
  Server,
  ServerUnaryCall,
  ServerWritableStream,
  ServiceDefinition,
} from "@grpc/grpc-js";
import { HEALTH_METHODS, LOG_SERVICE } from "#api/codecs";
import type { HealthRequest, HealthStatus } from "#api/codecs";

type CheckCall = ServerUnaryCall<HealthRequest, HealthStatus>;
type WatchCall = ServerWritableStream<HealthRequest, HealthStatus>;

/** The service names that clients can check by default. The empty name stands for the server as a whole. */
const SERVICES = ["", LOG_SERVICE];

const UNKNOWN = Object.freeze({ service: "?" });

/** Implements `grpc.health.v1.Health`. */
export class Health {
  readonly #watchers = new Set<WatchCall>();
  readonly #statuses = new Map<string, HealthStatus>();

  #isClosed = false;

  /** `names` lists the services that clients can check, and `serving` is their initial status. */
  constructor(serving: boolean, names: readonly string[] = SERVICES) {
    this.setServing(serving, names);
  }

  /** Sets the status of the named services, or of all services by default. */
  setServing(serving: boolean, names: readonly string[] = [...this.#statuses.keys()]): void {
    for (const name of names) this.#statuses.set(name, serving ? "SERVING" : "NOT_SERVING");
    for (const call of this.#watchers) this.#sendStatus(call);
  }

  /** Ends all watches. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#watchers) call.end();
    this.#watchers.clear();
  }

  addToServer(server: Pick<Server, "addService">): void {
    // The definitions lack the codecs that only a client needs.
    server.addService(HEALTH_METHODS as unknown as ServiceDefinition, {
      Check: (call: CheckCall, respond: sendUnaryData<HealthStatus>) => this.#check(call, respond),
      Watch: (call: WatchCall) => this.#watch(call),
      List: (_call: unknown, respond: sendUnaryData<ReadonlyMap<string, HealthStatus>>) =>
        respond(null, this.#statuses),
    });
  }

  #check({ request: { service } }: CheckCall, respond: sendUnaryData<HealthStatus>): void {
    const known = this.#statuses.get(service);
    if (known !== undefined) {
      respond(null, known);
    } else {
      respond({ code: status.NOT_FOUND, details: `Health status unknown for service ${service}` });
    }
  }

  #watch(call: WatchCall): void {
    // Replace an unknown service name with a constant. A watch needs no authorization and can stay open indefinitely,
    // so any client could otherwise tie up memory with long names.
    if (!this.#statuses.has(call.request.service)) call.request = UNKNOWN;
    this.#sendStatus(call);
    if (this.#isClosed) {
      call.end();
      return;
    }
    this.#watchers.add(call);
    call.on("cancelled", () => this.#watchers.delete(call));
  }

  #sendStatus(call: WatchCall): void {
    call.write(this.#statuses.get(call.request.service) ?? "SERVICE_UNKNOWN");
  }
}
