import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The stored settings, and the flags that the members have published.
struct SettingsState: Sendable {
    typealias Name = ClusterSettings.Name

    private static let flagsPrefix = Bytes("member-flags/".utf8)

    var stored = ClusterSettings()
    var flags: [NodeID: ClusterSettings] = [:]
    var members: [NodeID] = []
    var voters: [NodeID] = []
    /// The `modRevision` of each stored base, of each member's flags, and of `ClusterSettings.newKey`.
    var revisions: [Bytes: Revision] = [:]
    /// The bases that `settings set` is changing.
    var switches: [Name: BaseSwitch] = [:]

    static func flagsKey(of member: NodeID) -> Bytes { flagsPrefix + "\(member)".utf8 }

    /// The flags that a member uses and publishes, of those that it was given.
    ///
    /// A flag that overrode a stored base would strand its records, so it gives way. Release 0.5.0 let it override, and
    /// then the records are in the flag's base: such a flag counts until the setting is stored again.
    func accepted(_ given: ClusterSettings, of member: NodeID) -> ClusterSettings {
        var accepted = given
        if revisions[ClusterSettings.newKey] != nil, stored.values[.timeZone] == nil {
            accepted.values[.timeZone] = given.values[.timeZone] ?? ClusterSettings.newTimeZone
        }
        for name in Name.bases {
            guard let storedAt = revisions[name.key] else { continue }
            let wasUsed: Bool =
                flags[member]?.values[name] == given.values[name]
                && revisions[Self.flagsKey(of: member)] ?? .none > storedAt
            if !wasUsed || given[name] == stored[name] { accepted.values[name] = nil }
        }
        return accepted
    }

    var basesUnchanged: [Compare] {
        Name.bases.map {
            Compare(
                range: .key($0.key), relation: .equal,
                target: .modRevision(revisions[$0.key] ?? .none))
        }
    }

    /// The value that a member with these flags uses. Only a key turns encryption on.
    func value(of name: Name, with flags: ClusterSettings) -> String {
        name == .encryption ? flags[name] : flags.values[name] ?? stored[name]
    }

    /// A member may be the first to encrypt.
    func disagrees(_ value: String, on name: Name) -> Bool {
        value != stored[name] && (name != .encryption || stored.isEncrypted)
    }

    /// The value that a majority of the voters uses; nil if there is none.
    func prevailing(_ name: Name) -> String? {
        let used: [String] = voters.compactMap { flags[$0] }.map { value(of: name, with: $0) }
        return used.first { one in used.count { $0 == one } > voters.count / 2 }
    }

    /// The values to store. A flag never replaces a stored value, and one member's mistake never becomes everybody's.
    /// The default of a setting that can be added later is not stored.
    var adoptions: [Name: String] {
        var found: [Name: String] = [:]
        for name in Name.allCases where stored.values[name] == nil {
            let value = prevailing(name)
            if value != name.defaultValue || name.storesDefault {
                found[name] = value
            }
        }
        return found
    }

    /// A backup states the values under which its records were written, even if flags have overridden the stored ones.
    ///
    /// - Parameter own: this member's flags, which stand in until the members have published theirs.
    func forBackup(own: ClusterSettings) -> ClusterSettings {
        var settings = stored
        for name in Name.allCases where name != .encryption || !stored.isEncrypted {
            let value = prevailing(name) ?? stored.values[name] ?? own.values[name]
            if value != name.defaultValue || stored.values[name] != nil {
                settings.values[name] = value
            }
        }
        return settings
    }

    static func read(_ system: RecordReader, members: [NodeID], voters: [NodeID])
        throws(RecordReadFailure) -> SettingsState
    {
        var state = SettingsState(
            stored: try ClusterSettings(reading: system), members: members, voters: voters)
        for member in members {
            state.flags[member] = try system.record(flagsKey(of: member)).flatMap {
                ClusterSettings(parsing: String(decoding: $0.value, as: UTF8.self))
            }
        }
        for key in Name.bases.map(\.key) + members.map(flagsKey) + [ClusterSettings.newKey] {
            state.revisions[key] = try system.record(key)?.modRevision
        }
        for name in Name.bases {
            state.switches[name] = try BaseSwitch(reading: name, in: system, members: members)
        }
        return state
    }
}

extension ClusterSettings.Name {
    func putIfAbsent(_ value: String) -> Operation {
        .txn(
            TxnRequest(
                compares: [Compare(range: .key(key), relation: .equal, target: .version(0))],
                success: [.put(PutRequest(key: key, value: Bytes(value.utf8)))]))
    }
}
