import AccessModel
import Cryptography
import Primitives
import RecordModel

/// Leads from patients, actors and times to the blocks that have such entries (docs/formats/access.md, "Audit index").
///
/// It may name a block in vain, so a reader filters the entries.
package struct AuditIndex {
    package static let tokenBytes = 8
    private static let termName = Bytes("a".utf8)
    /// Every entry has it.
    fileprivate static let anyEntry = Bytes(repeating: 0, count: tokenBytes)
    /// For a range of a FHIR base's keys, which may hold any Patient, and for an entry that may lack patients.
    fileprivate static let anyPatient = Bytes(repeating: 0xFF, count: tokenBytes)

    private struct Posting: Hashable {
        var name: String
        var minute: UInt32
    }

    /// Each token, with the minutes of the entries that have it.
    var postings: [(token: Bytes, minute: UInt32)] {
        numbered.map { (withUnsafeBytes(of: $0.token.bigEndian, Bytes.init), $0.minute) }
    }

    /// The same with each token as a big-endian number, which sorts as its bytes do.
    private var numbered: [(token: UInt64, minute: UInt32)] = []

    package init(of entries: [AuditEntry]) throws(CryptoError) {
        let prefix = Bytes("Patient/".utf8)
        var (named, minutes, ranges) = (Set<Posting>(), Set<UInt32>(), Set<UInt32>())
        named.reserveCapacity(entries.count)
        var previous: (actor: String, minute: UInt32)?
        for entry in entries {
            let minute: UInt32 = Self.minute(of: entry.time)
            if previous?.minute != minute { minutes.insert(minute) }
            if previous?.minute != minute || previous?.actor != entry.actor {
                named.insert(Posting(name: "a" + entry.actor, minute: minute))
                previous = (entry.actor, minute)
            }
            for patient in entry.patients {
                named.insert(Posting(name: "p" + patient, minute: minute))
            }
            if entry.mayLackPatients { ranges.insert(minute) }
            for range in entry.keys where entry.keyspace.isFHIR {
                if range.end != .single {
                    ranges.insert(minute)
                } else if range.lower.starts(with: prefix) {
                    let id = String(decoding: range.lower.dropFirst(prefix.count), as: UTF8.self)
                    if id == entry.patients.first { continue }
                    named.insert(Posting(name: "p" + id, minute: minute))
                }
            }
        }
        numbered =
            minutes.map { (Self.number(Self.anyEntry), $0) }
            + ranges.map { (Self.number(Self.anyPatient), $0) }
        for posting in named {
            numbered.append((Self.number(try Self.token(posting.name)), posting.minute))
        }
    }

    /// For the block's record.
    package var terms: [IndexTerm] {
        numbered.sorted { $0.token < $1.token || $0.token == $1.token && $0.minute < $1.minute }
            .map { token, minute in
                var value = ByteWriter(reserving: Self.tokenBytes + 4)
                value.writeBigEndian(token)
                value.writeBigEndian(minute)
                return IndexTerm(name: Self.termName, value: value.bytes)
            }.sortedWithoutDuplicates()
    }

    package static func clause(for selection: AuditSelection) -> RecordQuery.Clause {
        RecordQuery.Clause(
            anyOf: selection.tokens.map {
                TermMatch(
                    name: termName,
                    values: .range(
                        from: value($0, selection.minutes.lowerBound),
                        to: value($0, selection.minutes.upperBound) + [0]))
            })
    }

    private static func value(_ token: Bytes, _ minute: UInt32) -> Bytes {
        token + withUnsafeBytes(of: minute.bigEndian, Bytes.init)
    }

    fileprivate static func token(_ name: String) throws(CryptoError) -> Bytes {
        var digest: Bytes = try Crypto.sha256(Bytes(name.utf8))
        digest.removeLast(digest.count - tokenBytes)
        return digest
    }

    private static func number(_ token: Bytes) -> UInt64 {
        token.reduce(0) { $0 << 8 | UInt64($1) }
    }

    fileprivate static func minute(of time: UTCTime) -> UInt32 {
        UInt32(clamping: time.microseconds / 60_000_000)
    }
}

/// The blocks that a search must read: those with one of the tokens in one of the minutes.
package struct AuditSelection: Sendable {
    package static let tokensMax = 256

    package var tokens: [Bytes]
    /// Since 1970.
    package var minutes: ClosedRange<UInt32>

    package init(tokens: [Bytes], minutes: ClosedRange<UInt32>) {
        (self.tokens, self.minutes) = (tokens, minutes)
    }

    /// nil if the filter has nothing that the index knows.
    package init?(_ filter: AuditFilter) throws(CryptoError) {
        let first: UInt32 = filter.since.map(AuditIndex.minute) ?? 0
        minutes = first...max(first, filter.until.map(AuditIndex.minute) ?? .max)
        if let patient = filter.patient {
            tokens = [AuditIndex.anyPatient]
            for id in patient.allIDs.sorted() {
                tokens.append(try AuditIndex.token("p" + id))
            }
        } else if let actor = filter.actor {
            tokens = [try AuditIndex.token("a" + actor)]
        } else if filter.since ?? filter.until != nil {
            tokens = [AuditIndex.anyEntry]
        } else {
            return nil
        }
        guard tokens.count <= Self.tokensMax else { return nil }
    }
}
