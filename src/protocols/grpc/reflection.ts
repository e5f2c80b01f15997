import { setImmediate as nextTurn } from "node:timers/promises";
import type { MethodDefinition, Server, ServerDuplexStream } from "@grpc/grpc-js";
import { fileDescriptors } from "#api/codecs";
import { assert } from "#base";

type Call = ServerDuplexStream<unknown, unknown>;
type Method = MethodDefinition<unknown, unknown>;

interface Loaded {
  readonly method: Method;
  readonly handle: (call: Call) => void;
}

const PATHS = ["v1", "v1alpha"].map(
  (version) => `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
);

/**
 * The reflection library's handlers, keyed by method path. They are stateless, so all servers in a process share them.
 */
const loaded = new Map<string, Loaded>();
let loading: Promise<void> | undefined;

/** Offers gRPC's server reflection. Most servers never need it, so the first call loads the library. */
export function addReflection(server: Pick<Server, "addService">): void {
  for (const path of PATHS) {
    const library = (): Loaded => {
      const found = loaded.get(path);
      assert(found !== undefined, "a call is read only after the library has loaded");
      return found;
    };
    const method: Method = {
      path,
      requestStream: true,
      responseStream: true,
      requestSerialize: (value) => library().method.requestSerialize(value),
      requestDeserialize: (bytes) => library().method.requestDeserialize(bytes),
      responseSerialize: (value) => library().method.responseSerialize(value),
      responseDeserialize: (bytes) => library().method.responseDeserialize(bytes),
    };
    const handle = (call: Call): void => {
      (loading ??= load()).then(
        () => library().handle(call),
        (error: unknown) => {
          // Let the next call retry loading the library. The failure may be temporary, such as a lack of file
          // descriptors.
          loading = undefined;
          call.emit("error", error);
        },
      );
    };
    server.addService({ method }, { method: handle });
  }
}

/**
 * Loads the library over several event loop turns, because a single turn could delay a leader's heartbeats too long.
 */
async function load(): Promise<void> {
  const { service: health } = await import("grpc-health-check");
  await nextTurn();
  const { ReflectionService } = await import("@grpc/reflection");
  await nextTurn();
  const format = "Protocol Buffer 3 DescriptorProto";
  const fileDescriptorProtos = [
    ...fileDescriptors(),
    ...(Object.values(health)[0]?.requestType.fileDescriptorProtos ?? []),
  ];
  // Reflection reads only the file descriptors; the other definitions may be empty.
  const service = new ReflectionService({ files: { format, type: {}, fileDescriptorProtos } });
  await nextTurn();
  service.addToServer({
    addService: (definition, handlers) => {
      for (const [name, method] of Object.entries<Method>(definition)) {
        loaded.set(method.path, { method, handle: handlers[name] as Loaded["handle"] });
      }
    },
  });
}
