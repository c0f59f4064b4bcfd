import JSON
import Primitives
import RecordModel

/// Follows an identity record, a Binary's protection or a base's setting through its versions, and gives the value that it
/// would have without the excluded ones (docs/reference/recovery.md).
///
/// `backup revert` follows the archived versions, and the server continues with the later ones.
package struct ProtectionTrail: Sendable {
    private let key: Bytes
    /// The last version that can be read.
    private var previous: Record?
    /// The last version cannot be read. It has removed nothing, and neither does the write that repairs it.
    package private(set) var isDamaged: Bool
    private var identity: IdentityRecord
    private var binary: BinaryProtection
    private var setting: Bytes

    /// - Parameters:
    ///   - intended: the state so far.
    ///   - previous: the version before the next one that is taken.
    package init(_ key: Bytes, from intended: Record?, after previous: Record?) {
        (self.key, self.previous, setting) = (key, previous, intended?.value ?? [])
        (identity, binary) = (Self.identity(intended), Self.binary(intended))
        isDamaged = !Self.isReadable(previous)
    }

    package static func isReadable(_ record: Record?) -> Bool {
        guard let record else { return true }
        return record.key.starts(with: BinaryProtection.prefix)
            ? (try? BinaryProtection(record)) != nil
            : !record.key.starts(with: IdentityRecord.prefix)
                || (try? IdentityRecord(record)) != nil
    }

    package var isIdentity: Bool { key.starts(with: IdentityRecord.prefix) }
    package var isBinary: Bool { key.starts(with: BinaryProtection.prefix) }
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
        guard Self.isReadable(new) else { return isDamaged = true }
        defer { (previous, isDamaged) = (new, false) }
        // A revert brings back no name that the erasure of a Binary has removed.
        if new == nil, version.isExpunge ? !isExcluded || isBinary : !isExcluded && !isDamaged {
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
        for name in ["link", "deceasedBoolean"] where old.facts?[name] != new.facts?[name] {
            facts[name] = new.facts?[name] ?? (isDamaged ? facts[name] : nil)
        }
        // Each label counts by itself, so that a new one does not replace one that an excluded write has hidden.
        let (had, has): ([JSONValue], [JSONValue]) = (
            Self.labels(old.facts), Self.labels(new.facts)
        )
        var labels: [JSONValue] = Self.labels(facts).filter {
            isDamaged || has.contains($0) || !had.contains($0)
        }
        labels += has.filter { !had.contains($0) && !labels.contains($0) }
        facts["meta"] = labels.isEmpty ? nil : ["security": .array(labels)]
        if new.facts != nil || identity.facts != nil { identity.facts = facts }
        for names in [\IdentityRecord.replaces, \.numbers, \.claimants] {
            let removed: Set<String> = old[keyPath: names].subtracting(new[keyPath: names])
            if !isDamaged { identity[keyPath: names].subtract(removed) }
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
        guard isExcluded || isDamaged || !isOpening else { return binary = new }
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

    private static func labels(_ facts: JSONObject?) -> [JSONValue] {
        facts?["meta"]?["security"]?.array ?? []
    }

    private static func identity(_ record: Record?) -> IdentityRecord {
        (try? IdentityRecord(record)) ?? IdentityRecord()
    }

    private static func binary(_ record: Record?) -> BinaryProtection {
        (try? BinaryProtection(record)) ?? BinaryProtection()
    }
}
