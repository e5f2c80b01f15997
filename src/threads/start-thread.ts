import dns from "node:dns";
import net from "node:net";
import tls from "node:tls";
import { Worker, type WorkerOptions } from "node:worker_threads";

interface ThreadOptions extends Pick<
  WorkerOptions,
  "workerData" | "transferList" | "resourceLimits"
> {
  /** The thread inherits the current CAs, the DNS, TCP and TLS defaults, and the environment variables. */
  readonly usesNetwork?: boolean;
}

/**
 * Runs a script in a new thread, without the Node options of the process. Node reads them from both `execArgv` and
 * `NODE_OPTIONS`, and a preload such as a monitoring agent may crash if it runs twice.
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
 * `--dns-result-order`, the `--network-family-autoselection` options and their setters apply to one thread only.
 * Without them, the thread could connect to another address of a host than the application does. Other runtimes
 * may lack some of these functions.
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
 * `--use-system-ca`, `--tls-min-v1.3` and `tls.setDefaultCACertificates()` apply to one thread only, so their results
 * are copied. Node 20 can neither list nor set CAs, but all its threads share them.
 *
 * The CA list is set only if it differs, because setting it would drop the CAs of `--use-openssl-ca`, which Node does
 * not list.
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
