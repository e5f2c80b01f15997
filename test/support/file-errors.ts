/** Injects errors into code that uses Node's modules directly, instead of a `Disk`. */
import { syncBuiltinESMExports } from "node:module";
import { mock } from "node:test";

export function systemError(code: string, syscall: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: injected error, ${syscall}`), { code, syscall });
}

/**
 * Until it is disposed, a function of `node:fs` or `node:fs/promises` fails for paths that contain `part`. Other
 * paths still work, because tests share the process.
 */
export function failCalls<Module extends object>(
  module: Module,
  name: keyof Module & string,
  part: string,
  code: string = "EIO",
): Disposable {
  const functions = module as Record<string, (...args: unknown[]) => unknown>;
  const original = functions[name];
  const mocked = mock.method(functions, name, (...args: unknown[]): unknown => {
    if (!String(args[0]).includes(part)) return original?.(...args);
    // `existsSync` hides every error.
    if (name === "existsSync") return false;
    if (name.endsWith("Sync")) throw systemError(code, name);
    return Promise.reject(systemError(code, name));
  });
  syncBuiltinESMExports();
  return {
    [Symbol.dispose](): void {
      mocked.mock.restore();
      syncBuiltinESMExports();
    },
  };
}
