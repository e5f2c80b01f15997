import { testRollback } from "./rollback.ts";

testRollback("0.8.0");
