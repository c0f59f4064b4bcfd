import JSON
import Primitives
import RecordModel

/// Follows an identity record, a Binary's protection or a base's setting through its versions, and gives the value that it
/// would have without the excluded ones (docs/reference/recovery.md).
///
/// `backup revert` follows the archived versions, and the server continues with the later ones.
package struct ProtectionTrail: Sendable {
    private let key: Bytes
    private var previous: Record?
    private var identity: IdentityRecord
    private var binary: BinaryProtection
    private var setting: Bytes

    /// - Parameters:
    ///   - intended: the state so far.
    ///   - previous: the version before the next one that is taken.
    package init(_ key: Bytes, from intended: Record?, after previous: Record?) {
        (self.key, self.previous, setting) = (key, previous, intended?.value ?? [])
        (identity, binary) = (Self.identity(intended), Self.binary(intended))
    }

    package var isIdentity: Bool { key.starts(with: IdentityRecord.prefix) }
    package var isBinary: Bool { key.starts(with: BinaryProtection.prefix) }
    /// The last version is an identity record that no write can read.
    package var isDamaged: Bool { isIdentity && (try? IdentityRecord(previous)) == nil }
    /// The Patient's or Binary's id.
    package var name: String {
        String(decoding: key.drop { $0 != UInt8(ascii: "/") }.dropFirst(), as: UTF8.self)
    }

    package var facts: JSONObject? { identity.facts }

    package var value: Bytes {
        isIdentity ? identity.put(as: name).value : isBinary ? binary.put(name).value : setting
    }

    /// `value`, with the facts and numbers that excluded versions have added.
    package var valueWithAdditions: Bytes {
        guard isIdentity else { return value }
        let last: IdentityRecord = Self.identity(previous)
        var all: IdentityRecord = identity
        all.facts = last.facts ?? all.facts
        for member in identity.facts?.members ?? [] { all.facts?[member.name] = member.value }
        if all.numbers.isEmpty { all.numbers = last.numbers }
        return all.put(as: name).value
    }

    package mutating func take(_ version: RecordVersion, isExcluded: Bool) {
        let new: Record? = version.content
        defer { previous = new }
        // A revert brings back no name that the erasure of a Binary has removed.
        if new == nil, !isExcluded || isBinary && version.isExpunge {
            self = ProtectionTrail(key, from: nil, after: nil)
        } else if isBinary {
            take(Self.binary(new), over: Self.binary(previous), isExcluded: isExcluded)
        } else if !isExcluded {
            setting = new?.value ?? []
            if isIdentity { take(Self.identity(new), over: Self.identity(previous)) }
        }
    }

    private mutating func take(_ new: IdentityRecord, over old: IdentityRecord) {
        var facts: JSONObject = identity.facts ?? JSONObject()
        for member in (old.facts?.members ?? []) + (new.facts?.members ?? [])
        where old.facts?[member.name] != new.facts?[member.name] {
            facts[member.name] = new.facts?[member.name]
        }
        if new.facts != nil || identity.facts != nil { identity.facts = facts }
        for names in [\IdentityRecord.replaces, \.numbers, \.claimants] {
            identity[keyPath: names].subtract(old[keyPath: names].subtracting(new[keyPath: names]))
            identity[keyPath: names].formUnion(new[keyPath: names].subtracting(old[keyPath: names]))
        }
    }

    private mutating func take(
        _ new: BinaryProtection, over old: BinaryProtection, isExcluded: Bool
    ) {
        var both: BinaryProtection = old
        both.formUnion(new)
        // Only `$unprotect` removes something, or writes the same value again.
        let isOpening: Bool = both != new || old == new
        guard isExcluded || !isOpening else { return binary = new }
        var added: BinaryProtection = new
        // `$unprotect` also gives an owner, but unlike a letter's link it names no patient.
        if isExcluded, isOpening || new.subjects == old.subjects { added.isOwned = false }
        binary.formUnion(added)
    }

    /// The writes that give an identity record or a Binary's protection the intended value. No label is lowered.
    package func writes(over live: Record?, in view: SearchView) throws -> IdentityChanges.Writes {
        if isBinary {
            var (merged, stored) = (binary, Self.binary(live))
            stored.isOwned = binary.isOwned
            merged.formUnion(stored)
            let isSame: Bool = (try? BinaryProtection(live)) == merged
            return IdentityChanges.Writes(puts: isSame ? [] : [merged.put(name)])
        }
        // The next call makes it agree with its Patient, once its neighbours can be read too.
        guard (try? IdentityRecord(live)) != nil else {
            return IdentityChanges.Writes(puts: [identity.put(as: name)])
        }
        return try IdentityChanges.writes(for: [name: .restored(identity)], in: view)
    }

    /// An unreadable version counts as one that has removed everything.
    private static func identity(_ record: Record?) -> IdentityRecord {
        (try? IdentityRecord(record)) ?? IdentityRecord()
    }

    private static func binary(_ record: Record?) -> BinaryProtection {
        (try? BinaryProtection(record)) ?? BinaryProtection()
    }
}
