/** The recipes for applications. They share one installation of their packages. */
import { test } from "node:test";

import { NEEDS_POSTGRES } from "../../support/postgres.ts";
import { checkNestjs } from "./nestjs.ts";
import { checkOutbox } from "./outbox.ts";

test("the outbox for PostgreSQL", NEEDS_POSTGRES, checkOutbox);
test("the queue in NestJS", checkNestjs);
