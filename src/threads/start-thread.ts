import dns from "node:dns";
import net from "node:net";
import tls from "node:tls";
import { Worker, type WorkerOptions } from "node:worker_threads";

interface ThreadOptions extends Pick<
  WorkerOptions,
  "workerData" | "transferList" | "resourceLimits"
> {
  /** If true, the new thread inherits this thread's CA list, DNS, TCP and TLS defaults, and environment variables. */
  readonly usesNetwork?: boolean;
}

/**
 * Runs a script in a new worker thread that does not inherit the process's Node options. Those options can preload
 * modules, such as a monitoring agent, that may crash if loaded twice. Node reads options from both `execArgv` and
 * `NODE_OPTIONS`, so both are cleared.
 */
export function startThread(script: string, options: ThreadOptions = {}): Worker {
  const { usesNetwork = false, ...workerOptions } = options;
  const variables = usesNetwork ? Object.entries(process.env) : [];
  const env = Object.fromEntries(variables.filter(([name]) => !/^NODE_OPTIONS$/i.test(name)));
  // Repeat "use strict", because the script's own directive has no effect after the prelude.
  const source = usesNetwork ? `"use strict";${addressPrelude()}${tlsPrelude()}${script}` : script;
  return new Worker(source, { ...workerOptions, eval: true, execArgv: [], env });
}

/**
 * Returns code that copies this thread's DNS result order and address family autoselection settings to a new thread.
 * Node keeps these settings per thread, so the new thread could otherwise connect to a different IP address of a host
 * than the application does. The calls are optional, because runtimes other than Node may lack these functions.
 */
function addressPrelude(): string {
  const copy = (module: string, setter: string, get: (() => unknown) | undefined): string =>
    get === undefined ? "" : `require("node:${module}").${setter}?.(${JSON.stringify(get())});`;
  return [
    copy("dns", "setDefaultResultOrder", dns.getDefaultResultOrder),
    copy("net", "setDefaultAutoSelectFamily", net.getDefaultAutoSelectFamily),
    copy(
      "net",
      "setDefaultAutoSelectFamilyAttemptTimeout",
      net.getDefaultAutoSelectFamilyAttemptTimeout,
    ),
  ].join("");
}

/**
 * Returns code that copies this thread's TLS defaults and CA list to a new thread. This is needed because
 * `--use-system-ca`, `--tls-min-v1.3` and `tls.setDefaultCACertificates()` affect only one thread. Node 20 has no API
 * to copy the CA list, but needs none, because all its threads share one list.
 *
 * The new thread's CA list is replaced only if it differs from this thread's. Replacing it drops the CAs loaded by
 * `--use-openssl-ca`, because `getCACertificates` does not return those.
 */
function tlsPrelude(): string {
  const { DEFAULT_MIN_VERSION, DEFAULT_MAX_VERSION, DEFAULT_CIPHERS } = tls;
  const defaults = { DEFAULT_MIN_VERSION, DEFAULT_MAX_VERSION, DEFAULT_CIPHERS };
  const certificates = (tls as { getCACertificates?: () => string[] }).getCACertificates?.();
  return `{
    const tls = require("node:tls");
    for (const [name, value] of ${JSON.stringify(Object.entries(defaults))}) Reflect.set(tls, name, value);
    const certificates = ${JSON.stringify(certificates ?? [])};
    if (tls.setDefaultCACertificates && tls.getCACertificates().join() !== certificates.join()) {
      tls.setDefaultCACertificates(certificates);
    }
  }`;
}
