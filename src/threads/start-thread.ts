import tls from "node:tls";
import { Worker, type WorkerOptions } from "node:worker_threads";

interface ThreadOptions extends Pick<
  WorkerOptions,
  "workerData" | "transferList" | "resourceLimits"
> {
  /** The thread inherits the current CAs and TLS defaults, and the environment variables that may configure them. */
  readonly usesTls?: boolean;
}

/**
 * Runs a script in a new thread, without the Node options of the process. Node reads them from both `execArgv` and
 * `NODE_OPTIONS`, and a preload such as a monitoring agent may crash if it runs twice.
 */
export function startThread(script: string, options: ThreadOptions = {}): Worker {
  const { usesTls = false, ...workerOptions } = options;
  const variables = usesTls ? Object.entries(process.env) : [];
  const env = Object.fromEntries(variables.filter(([name]) => !/^NODE_OPTIONS$/i.test(name)));
  // The script's own directive would have no effect after the prelude.
  const source = usesTls ? `"use strict";${tlsPrelude()}${script}` : script;
  return new Worker(source, { ...workerOptions, eval: true, execArgv: [], env });
}

/**
 * `--use-system-ca`, `--tls-min-v1.3` and `tls.setDefaultCACertificates()` apply to one thread only, so their
 * results are copied. Node 20 can neither list nor set CAs, but all its threads share them.
 *
 * An equal list is not set again. That would drop the CAs of `--use-openssl-ca`, which Node does not list.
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
