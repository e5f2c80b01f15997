/** The entry point of a pool thread. */
import { boundGarbage } from "#memory";
import { JOBS } from "./jobs.ts";
import { serve } from "./serve.ts";

boundGarbage("poolThreadGarbageBytes");
serve(JOBS);
