import { testRollback } from "./rollback.ts";

testRollback("0.5.0");
