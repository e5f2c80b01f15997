import { testRollback } from "./rollback.ts";

testRollback("0.6.0");
