/**
 * # memory: the memory limit of the process, and its division
 *
 * Start with `memory-plan.ts`. The other files find the limit, and keep V8 within its share.
 */
export { boundGarbage, Collector } from "./garbage.ts";
export { letHeapGrow } from "./heap-growth.ts";
export { nodeFlags, nodeMemoryBytes } from "./heap-size.ts";
export type { MemoryPlan } from "./memory-plan.ts";
export { memoryPlan, memoryProblems, setMemoryLimit, usedMemoryBytes } from "./process-memory.ts";
