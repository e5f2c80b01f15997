/** Two files with every construct that the parser knows. */
export const PROTO3: string = String.raw`
syntax = 'proto3'; // a comment
package shop.v1;
import public "google/protobuf/timestamp.proto";
import "google/type/interval.proto";
import "confluent/meta.proto";
import "google/type/money.proto";
option java_package = "com." "shop\u00e9\n"; option optimize_for = CODE_SIZE;
/* another */ message Order {
  option (confluent.message_meta).doc = "an order";
  reserved 20, 30 to 40, 1000 to max; reserved "old";
  message Line { string sku = 1; sint64 count = 0x2; Order parent = 3; }
  string id = 1 [json_name = "ID", deprecated = true];
  map<string, Line> by_sku = 2;
  message Note { bytes text = 1; message Line { .shop.v1.Order.Line outer = 1; } };
  repeated int32 sizes = 3 [packed = false];
  optional uint64 cents = 4 [(confluent.field_meta) = { tags: ["a", "b"], params { key: "k" value: "v" } }];
  oneof payment { string card = 6; google.type.Money cash = 5; }
  google.protobuf.Timestamp at = 7;
  State state = 010;
  repeated double weights = 9;
  map<int64, State> states = 10;
  fixed32 crc = 11;
}
enum State { option allow_alias = true; NEW = 0; FRESH = 0 [deprecated = true]; LOST = -1; reserved 5 to max; }
message Empty {}
service Shop { rpc Watch(stream Empty) returns (stream v1.Order) { option deprecated = true; } rpc Get(Empty) returns (Order); }
`;

export const PROTO2: string = String.raw`
import "google/protobuf/descriptor.proto";
message Old {
  required int32 id = 1 [default = -0x10, (weight) = -1.5e3];
  optional string name = 2 [default = "a\"é\n", (tags) = "x", (tags) = "y"];
  optional bytes raw = 3 [default = "\x00\377'a"];
  optional double ratio = 4 [default = -inf];
  optional Kind kind = 5 [default = B];
  optional uint64 big = 6 [default = 18446744073709551615];
  optional float half = 7 [default = .50];
  map<bool, string> flags = 8;
  oneof choice { bool yes = 9; }
  enum Kind { A = 1; B = -2; }
  extensions 100 to 199;
  extend Old { optional int32 inner = 101; }
}
extend google.protobuf.FieldOptions { optional double weight = 50000; repeated string tags = 50001; }
`;
