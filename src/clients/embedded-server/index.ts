/**
 * # clients/embedded-server: a server inside a program
 *
 * The entry point `proglog/agent`. It is the public part of `agent`, whose other exports serve the command line.
 */
export { completeConfig, letHeapGrow, loadConfig, startAgent } from "#agent";
export type {
  Agent,
  AgentConfig,
  AgentOptions,
  ConfigSources,
  KafkaListener,
  Readiness,
} from "#agent";
