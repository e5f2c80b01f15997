import { testRollback } from "./rollback.ts";

testRollback("0.2.0");
