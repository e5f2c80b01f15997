import type { MethodDefinition, Server, UntypedHandleCall } from "@grpc/grpc-js";
import { assert } from "../base/index.ts";

type Services = Pick<Server, "addService">;
type Method = MethodDefinition<unknown, unknown>;

interface Loaded {
  readonly method: Method;
  readonly handle: (...args: unknown[]) => void;
}

/**
 * Offers the methods of a library, and calls `load` for their codecs and handlers at the first
 * call. gRPC's libraries parse `.proto` files when they load, which most servers never need.
 */
export function addLazyService(
  server: Services,
  methods: readonly Pick<Method, "path" | "requestStream" | "responseStream">[],
  load: (server: Services) => void,
): void {
  let byPath: ReadonlyMap<string, Loaded> | undefined;
  const loaded = (path: string): Loaded => {
    const found = (byPath ??= collect(load)).get(path);
    assert(found !== undefined, "the library has each method that is offered");
    return found;
  };
  for (const { path, requestStream, responseStream } of methods) {
    const method: Method = {
      path,
      requestStream,
      responseStream,
      requestSerialize: (value) => loaded(path).method.requestSerialize(value),
      requestDeserialize: (bytes) => loaded(path).method.requestDeserialize(bytes),
      responseSerialize: (value) => loaded(path).method.responseSerialize(value),
      responseDeserialize: (bytes) => loaded(path).method.responseDeserialize(bytes),
    };
    const handle: UntypedHandleCall = (...args: unknown[]) => loaded(path).handle(...args);
    server.addService({ method }, { method: handle });
  }
}

function collect(load: (server: Services) => void): ReadonlyMap<string, Loaded> {
  const byPath = new Map<string, Loaded>();
  load({
    addService: (definition, handlers) => {
      for (const [name, method] of Object.entries<Method>(definition)) {
        const handle = handlers[name] ?? handlers[method.originalName ?? name];
        byPath.set(method.path, { method, handle: handle as Loaded["handle"] });
      }
    },
  });
  return byPath;
}
