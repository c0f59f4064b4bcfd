import Primitives
import RecordModel

/// How a `PartitionMove` treats a key of a FHIR base (docs/formats/fhir-records.md).
enum MovedKey {
    /// It goes to one partition.
    case placed
    /// It is dropped.
    case export
    /// It goes to every partition.
    case holdMarker
    /// It goes to every partition, since versions keep their revisions. It is saved every second, so the first copy
    /// takes only its last version.
    case deliveryPosition

    /// In key order.
    private static let exceptions: [(keys: KeyInterval, kind: MovedKey)] = [
        (KeyInterval(.prefix(Bytes("$export/".utf8))), .export),
        (KeyInterval(.key(Bytes("$holds".utf8))), .holdMarker),
        (KeyInterval(.prefix(Bytes("$subscription/".utf8))), .deliveryPosition),
    ]

    /// The keys that are `placed`, in order.
    static let compared: [KeyInterval] = (0...exceptions.count).map { index in
        KeyInterval(
            lower: exceptions.prefix(index).last?.keys.upper ?? [],
            upper: exceptions.dropFirst(index).first?.keys.lower)
    }

    /// All keys but the server's own.
    static let counted = [
        KeyInterval(lower: [], upper: Bytes("$".utf8)),
        KeyInterval(lower: Bytes("%".utf8), upper: nil),
    ]

    static func isCounted(_ key: Bytes) -> Bool { key.first != UInt8(ascii: "$") }

    init(_ key: Bytes) { self = Self.exceptions.first { $0.keys.contains(key) }?.kind ?? .placed }
}
