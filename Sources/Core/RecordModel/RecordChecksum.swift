import Primitives

/// What the writer of a record sums it up to, and its readers compare: CRC-32C over key, value, content type and
/// terms (docs/formats/version-row.md, "Record checksum"). Servers keep it as it was given and never make it anew:
/// so it speaks of what the writer had in hand.
package struct RecordChecksum {
    private var crc = CRC32C()

    package var value: UInt32 { crc.value }

    package init(
        key: some Collection<UInt8>, value: some Collection<UInt8>,
        contentType: some Collection<UInt8>
    ) {
        add(key)
        add(value)
        add(contentType)
    }

    /// Terms come in their order, each once.
    package mutating func add(name: some Collection<UInt8>, value: some Collection<UInt8>) {
        add(name)
        add(value)
    }

    /// Each behind its length: no byte can pass from one field to the next.
    private mutating func add(_ field: some Collection<UInt8>) {
        let count = UInt32(truncatingIfNeeded: field.count)
        withUnsafeBytes(of: count.littleEndian) { crc.update($0) }
        crc.update(field)
    }

    /// - Parameter terms: in any order.
    package static func of(
        key: some Collection<UInt8>, value: some Collection<UInt8>,
        contentType: some Collection<UInt8>, terms: [IndexTerm]
    ) -> UInt32 {
        var sum = RecordChecksum(key: key, value: value, contentType: contentType)
        for term in terms.sortedWithoutDuplicates() { sum.add(name: term.name, value: term.value) }
        return sum.value
    }
}

extension RecordWrite {
    /// False: the write is not what its writer has summed up.
    package var matchesChecksum: Bool {
        guard let checksum, case .put(let value, let contentType, let terms) = change else {
            return true
        }
        return checksum
            == RecordChecksum.of(key: key, value: value, contentType: contentType, terms: terms)
    }
}

extension Record {
    /// False: the record is not what its writer had in hand.
    package var matchesChecksum: Bool {
        guard let checksum else { return true }
        return checksum
            == RecordChecksum.of(key: key, value: value, contentType: contentType, terms: terms)
    }
}
