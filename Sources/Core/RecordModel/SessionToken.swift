import Primitives

/// Names one request of a session, so that its repetition is not done twice (docs/client/sessions.md). A
/// session is a lease that remembers answers: it has the lease's id, is kept alive as the lease is,
/// and ends with it.
package struct SessionToken: Hashable, Sendable {
    package var session: LeaseID
    /// Chosen by the client, each once, from 1 on; in any order.
    package var sequence: UInt64
    /// The client's low-water mark, below `sequence`: it has the answers of all tokens up to this,
    /// or will not ask for them again. They are forgotten, and none of them is ever applied.
    package var answeredThrough: UInt64

    package init(session: LeaseID, sequence: UInt64, answeredThrough: UInt64) {
        self.session = session
        self.sequence = sequence
        self.answeredThrough = answeredThrough
    }

    package func validate() -> CommandRefusal? {
        answeredThrough < sequence
            ? nil
            : .malformed(
                "sequence \(sequence) is not above answered_through \(answeredThrough)")
    }
}

extension RecordBatch {
    /// Tells two batches apart that were sent with one token. It finds mistakes, not forgery. Part
    /// of what entries mean: another function is another semantics level. Checksums are left out: they follow from
    /// the rest.
    package var fingerprint: UInt64 {
        var chain = FingerprintChain()
        chain.add(UInt64(writes.count))
        for write in writes {
            chain.add(write.key)
            switch write.change {
            case .delete: chain.add(1)
            case .put(let value, let contentType, let terms):
                chain.add(2)
                chain.add(value)
                chain.add(contentType)
                chain.add(UInt64(terms.count))
                for term in terms { chain.add(term) }
            }
            chain.add(UInt64(write.conditions.count))
            for condition in write.conditions {
                switch condition {
                case .modRevision(let revision):
                    chain.add(1)
                    chain.add(UInt64(bitPattern: revision.rawValue))
                case .version(let version):
                    chain.add(2)
                    chain.add(UInt64(bitPattern: version))
                case .termUnused(let term):
                    chain.add(3)
                    chain.add(term)
                case .termHeldByThisOnly(let term):
                    chain.add(4)
                    chain.add(term)
                }
            }
        }
        for check in checks {
            var writer = ByteWriter()
            check.encode(into: &writer)
            chain.add(writer.bytes)
        }
        return chain.value
    }
}

/// Eight bytes at a time: values are large, and every replica does this in apply.
private struct FingerprintChain {
    var value: UInt64 = 0

    mutating func add(_ word: UInt64) {
        value = (value ^ word) &* 0x9E37_79B9_7F4A_7C15
        value ^= value >> 32
    }

    mutating func add(_ term: IndexTerm) {
        add(term.name)
        add(term.value)
    }

    /// The count, then little-endian words, the last one filled up with zeroes.
    mutating func add(_ bytes: Bytes) {
        add(UInt64(bytes.count))
        var chain = self
        bytes.withUnsafeBytes { raw in
            var offset = 0
            while offset + 8 <= raw.count {
                let word = raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                chain.add(UInt64(littleEndian: word))
                offset += 8
            }
            if offset < raw.count {
                chain.add(raw[offset...].reversed().reduce(0) { $0 << 8 | UInt64($1) })
            }
        }
        self = chain
    }
}
