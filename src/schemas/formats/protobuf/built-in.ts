/** The files that clients import without registering them. */
import { toBinary } from "@bufbuild/protobuf";
import * as pb from "@bufbuild/protobuf/wkt";

const WELL_KNOWN = [
  pb.AnySchema,
  pb.ApiSchema,
  pb.FileDescriptorProtoSchema,
  pb.DurationSchema,
  pb.EmptySchema,
  pb.FieldMaskSchema,
  pb.SourceContextSchema,
  pb.StructSchema,
  pb.TimestampSchema,
  pb.TypeSchema,
  pb.BytesValueSchema,
];

/** Builds a message definition. `groups` has the form "type: name name; type: name". Fields are numbered from 1. */
function message(name: string, groups: string, rest = ""): string {
  const fields = groups.split("; ").flatMap((group) => {
    const [type, names = ""] = group.split(": ");
    return names.split(" ").map((field) => `${type} ${field}`);
  });
  return `message ${name} { ${fields.map((field, at) => `${field} = ${at + 1};`).join("")} ${rest} }`;
}

function enumOf(name: string, values: string): string {
  return `enum ${name} { ${values.replace(/\w+/g, (value) => `${value} = ${values.split(" ").indexOf(value)};`)} }`;
}

const using = (file: string): string => `import "google/protobuf/${file}.proto";`;
const DECIMAL = message("Decimal", "bytes: value; uint32: precision; int32: scale");
const META_OPTIONS = {
  File: "file",
  Message: "message",
  Field: "field",
  Enum: "enum",
  EnumValue: "enum_value",
};

export const META_FILE = "confluent/meta.proto";

/** Whether a name is that of an option in `META_FILE`. */
export function isMetaOption(name: string): boolean {
  return Object.values(META_OPTIONS).some(
    (of) => name.replace(/^\./, "") === `confluent.${of}_meta`,
  );
}

const DEFINITIONS = new Map(
  Object.entries({
    "confluent/meta":
      using("descriptor") +
      message("Meta", "string: doc; map<string, string>: params; repeated string: tags") +
      Object.entries(META_OPTIONS)
        .map(([of, name]) => `extend google.protobuf.${of}Options { Meta ${name}_meta = 1088; }`)
        .join(""),
    "confluent/type/decimal": DECIMAL,
    "confluent/types/decimal": DECIMAL,
    "confluent/type/variant": message("Variant", "bytes: metadata value"),
    "google/type/calendar_period": enumOf(
      "CalendarPeriod",
      "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR",
    ),
    "google/type/color":
      using("wrappers") + message("Color", "float: red green blue; protobuf.FloatValue: alpha"),
    "google/type/date": message("Date", "int32: year month day"),
    "google/type/datetime":
      using("duration") +
      message(
        "DateTime",
        "int32: year month day hours minutes seconds nanos",
        "oneof time_offset { protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }",
      ) +
      message("TimeZone", "string: id version"),
    "google/type/dayofweek": enumOf(
      "DayOfWeek",
      "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY",
    ),
    "google/type/decimal": message("Decimal", "string: value"),
    "google/type/expr": message("Expr", "string: expression title description location"),
    "google/type/fraction": message("Fraction", "int64: numerator denominator"),
    "google/type/interval":
      using("timestamp") + message("Interval", "protobuf.Timestamp: start_time end_time"),
    "google/type/latlng": message("LatLng", "double: latitude longitude"),
    "google/type/localized_text": message("LocalizedText", "string: text language_code"),
    "google/type/money": message("Money", "string: currency_code; int64: units; int32: nanos"),
    "google/type/month": enumOf(
      "Month",
      "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER",
    ),
    "google/type/phone_number": `message PhoneNumber { ${message("ShortCode", "string: region_code number")}
    oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }`,
    "google/type/postal_address": message(
      "PostalAddress",
      "int32: revision; string: region_code language_code postal_code sorting_code administrative_area " +
        "locality sublocality; repeated string: address_lines recipients; string: organization",
    ),
    "google/type/quaternion": message("Quaternion", "double: x y z w"),
    "google/type/timeofday": message("TimeOfDay", "int32: hours minutes seconds nanos"),
  }),
);

/** Returns a built-in file as `.proto` source or as a base64 descriptor. */
export function builtInFile(name: string): string | undefined {
  const file = WELL_KNOWN.find((type) => type.file.proto.name === name)?.file;
  if (file !== undefined) {
    return Buffer.from(toBinary(pb.FileDescriptorProtoSchema, file.proto)).toString("base64");
  }
  const definitions = DEFINITIONS.get(name.replace(/\.proto$/, ""));
  const folders = name.replace("/types/", "/type/").split("/").slice(0, -1);
  return definitions && `syntax = "proto3"; package ${folders.join(".")}; ${definitions}`;
}
