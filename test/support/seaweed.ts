import { launchSeaweed, type Seaweed } from "../../src/storage/archive/testing/seaweed.ts";
import { freePort } from "../system/support/ports.ts";
import { commandExists, skipUnless } from "./require.ts";

export type { Seaweed };

/** The options of a test that starts SeaweedFS. */
export const NEEDS_SEAWEED: { skip?: string } = skipUnless(
  commandExists("weed"),
  "the program weed (SeaweedFS)",
);

/** Starts it on ports that no other test can take meanwhile. */
export function startSeaweed(options: { volumesMax?: number } = {}): Promise<Seaweed> {
  return launchSeaweed({ ...options, freePort });
}
