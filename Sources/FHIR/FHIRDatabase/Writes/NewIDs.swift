import AccessModel
import FHIRSearch
import JSON
import RecordModel

/// A version 4 UUID (RFC 9562), which is a FHIR id.
@Sendable package func randomResourceID() -> String {
    let high = UInt64.random(in: 0 ... .max) & ~0xF000 | 0x4000
    let low = UInt64.random(in: 0 ... .max) & ~(0b11 << 62) | 0b10 << 62
    var id: [UInt8] = []
    id.reserveCapacity(36)
    for index in 0..<32 {
        if index == 8 || index == 12 || index == 16 || index == 20 { id.append(UInt8(ascii: "-")) }
        let digit = UInt8((index < 16 ? high : low) >> (60 - index % 16 * 4) & 0xF)
        id.append(digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10))
    }
    return String(decoding: id, as: UTF8.self)
}

/// Makes the ids of resources that are written together.
package struct NewIDs: Sendable {
    package let next: @Sendable () -> String
    /// The ids of an earlier attempt belonged to the wrong partition.
    var isRenewal = false
}

extension Database {
    /// For a resource that is filed under an NHS number.
    package func newID(prefix: String, for number: String) -> String {
        layout.id(like: prefix + newID(), in: layout.home(of: number))
    }

    /// Runs `write`, and again with other ids if its commit needs them. It must put them in `WriteSet.ids`.
    package func withNewIDs(
        for resources: @autoclosure () -> [JSONValue],
        _ write: (NewIDs) async throws(FHIRFailure) -> Void
    ) async throws(FHIRFailure) {
        do { try await write(newIDs(for: resources())) } catch {
            guard let partition = error.neededPartition else { throw error }
            try await write(
                NewIDs(next: { layout.id(like: newID(), in: partition) }, isRenewal: true))
        }
    }
}
