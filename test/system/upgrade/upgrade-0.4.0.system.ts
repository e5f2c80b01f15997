import { testRollback } from "./rollback.ts";

testRollback("0.4.0");
