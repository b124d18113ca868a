/** Decoding of the two small messages that have no generated code. */

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";

/** Yields the length-delimited fields of a protobuf message, with their numbers. */
export function* delimitedFields(message: Uint8Array): Generator<[number, Uint8Array]> {
  const reader = new BinaryReader(message);
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (type === WireType.LengthDelimited) yield [field, reader.bytes()];
    else reader.skip(type, field);
  }
}
