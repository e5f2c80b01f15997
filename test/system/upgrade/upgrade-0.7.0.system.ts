import { testRollback } from "./rollback.ts";

testRollback("0.7.0");
