import { testRollback } from "./rollback.ts";

testRollback("0.3.0");
