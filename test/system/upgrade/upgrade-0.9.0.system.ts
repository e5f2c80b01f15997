import { testRollback } from "./rollback.ts";

testRollback("0.9.0");
