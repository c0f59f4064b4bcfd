import Primitives

/// Whose patients a FHIR base has (docs/reference/fhir-bases.md). It is a record of the base, so that every copy has it.
package enum BasePatients: String, CaseIterable, Sendable {
    /// PDS says who they are.
    case nhs
    /// The base never asks PDS.
    case other

    /// In a partitioned base, it is in the first partition.
    package static let key: Bytes = Bytes("$patients".utf8)

    /// A missing or unknown value leaves the patients their protection.
    package init(stored: Bytes?) { self = stored == Self.other.value ? .other : .nhs }

    package var value: Bytes { Bytes(#"{"patients":"\#(rawValue)"}"#.utf8) }
}
