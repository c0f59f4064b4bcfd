import AccessControl
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// Publishes this member's flags, follows the stored settings, and reports where the two differ.
package final class SettingsFollower: Sendable {
    /// Gives the value in its normal form, or throws why this member cannot use it.
    package typealias Check = @Sendable (ClusterSettings.Name, String) throws -> String
    /// Throws why an operator's change of one setting, which results in these, would not work here. May block.
    package typealias Admit = @Sendable (ClusterSettings.Name, ClusterSettings) throws -> Void

    static let interval: Duration = .milliseconds(200)
    /// Between two checks of the keyspaces that await their restore. They open without a change in `system`.
    private static let openingInterval: Duration = .milliseconds(500)

    private struct State {
        var cluster = SettingsState()
        var used: ClusterSettings
        /// The stored value that the log has named, for each setting on which this member disagrees.
        var reported: [ClusterSettings.Name: String] = [:]
        /// The number of each service's writes that `beginWrite` has admitted, and that have not ended.
        var writes: [ClusterSettings.Name: Int] = [:]
    }

    struct Reading: Sendable {
        let state: SettingsState
        let members: [MemberRecord]
    }

    let store: any Store
    let check: Check
    let admit: Admit
    /// This member's flags.
    let given: ClusterSettings
    /// nil until the FHIR layer runs.
    let probe = Mutex<RecordProbe?>(nil)
    private let logger: Logger
    private let state: Mutex<State>

    /// - Parameter store: without access control.
    package init(
        store: any Store, flags: ClusterSettings, logger: Logger, check: @escaping Check,
        admit: @escaping Admit
    )
        async
    {
        (self.store, given, self.logger, self.check) = (store, flags, logger, check)
        self.admit = admit
        var used = ClusterSettings()
        for name in ClusterSettings.Name.allCases where name.hasFlag {
            used.values[name] = flags[name]
        }
        state = Mutex(State(used: used))
        do { follow(try await read(linearizable: false).state) } catch {
            logger.warning(
                "failed to read the cluster's settings; using the flags until that succeeds: \(error)"
            )
        }
    }

    /// The values that this member uses. A setting without a flag is among `values` only if it is stored.
    package var used: ClusterSettings { state.withLock(\.used) }
    package var forBackup: ClusterSettings {
        state.withLock { $0.cluster.forBackup(own: flags(in: $0.cluster)) }
    }
    package var notRestored: Set<KeyspaceID> { state.withLock(\.cluster.stored.notRestored) }

    /// Returns whether the setting's service may write in the base now. If so, call `endWrite` after the write.
    package func beginWrite(_ name: ClusterSettings.Name, in base: String) -> Bool {
        state.withLock {
            guard $0.used[name] == base, $0.cluster.switches[name] == nil else { return false }
            $0.writes[name, default: 0] += 1
            return true
        }
    }

    package func endWrite(_ name: ClusterSettings.Name) {
        state.withLock { $0.writes[name, default: 0] -= 1 }
    }

    func hasWritesInFlight(_ name: ClusterSettings.Name) -> Bool {
        state.withLock { $0.writes[name, default: 0] > 0 }
    }

    private func flags(in cluster: SettingsState) -> ClusterSettings {
        cluster.accepted(given, of: store.member)
    }

    func read(linearizable: Bool) async throws -> Reading {
        let report = try await store.keyspaces(linearizable: false, .system).get()
        let members = report.membership.members
        let (all, voters) = (members.map(\.node), members.filter { $0.role == .voter }.map(\.node))
        let state = try await store.reading(.probe(linearizable: linearizable), .system) {
            try SettingsState.read($0, members: all, voters: voters)
        }
        return Reading(state: state, members: report.records)
    }

    /// Until the task is cancelled.
    ///
    /// - Parameter changed: receives `used` after each change.
    /// - Parameter confirmed: called once, when `changed` has received what a quorum had stored at the start.
    package func run(changed: (ClusterSettings) -> Void, confirmed: () -> Void) async {
        var isConfirmed: Bool = false
        var seen: Revision?
        var changes = ChangeFollower(store.changes, atMostEvery: Self.interval)
        var isPending: Bool
        repeat {
            do {
                let revision = store.revision(of: .system)
                if revision != seen {
                    let (cluster, before) = (try await read(linearizable: !isConfirmed).state, used)
                    follow(cluster)
                    if used != before { changed(used) }
                    if !exchange(&isConfirmed, with: true) { confirmed() }
                    try await attendSwitches(in: cluster)
                    try await publish(to: cluster)
                    try await followMoves(in: cluster)
                    // Neither the end of a write nor the age of a switch sends a notification.
                    seen = cluster.switches.isEmpty ? revision : nil
                }
                try await forgetOpened()
                isPending = seen == nil
            } catch {
                isPending = true
                logger.debug(
                    "following the cluster's settings will be retried",
                    metadata: ["cause": "\(error)"])
            }
        } while await changes.next(
            isPending: isPending, fallback: notRestored.isEmpty ? nil : Self.openingInterval)
    }

    private func follow(_ cluster: SettingsState) {
        var next = state.withLock(\.self)
        let flags = flags(in: cluster)
        for name in ClusterSettings.Name.bases
        where cluster.revisions[name.key] != next.cluster.revisions[name.key] {
            guard let flag = given.values[name], flag != cluster.value(of: name, with: flags)
            else { continue }
            logger.warning(
                "ignoring --\(name.rawValue), because the service's records are in the stored base; remove the flag, or run `spinectl settings set`",
                metadata: ["flag": "\(flag)", "stored": "\(cluster.stored[name])"])
        }
        next.cluster = cluster
        for name in ClusterSettings.Name.allCases {
            let (wanted, stored) = (
                cluster.value(of: name, with: flags), cluster.stored.values[name]
            )
            var advice =
                name == .encryption
                ? "give it --encryption-key-file, or run `spinectl settings set encryption off`"
                : "remove --\(name.rawValue), or run `spinectl settings set`"
            if wanted != next.used[name] {
                do {
                    next.used.values[name] = try check(name, wanted)
                    logger.notice(
                        "using the cluster's setting",
                        metadata: [
                            "setting": "\(name.rawValue)", "value": "\(name.abbreviating(wanted))",
                        ])
                } catch { advice = "it cannot use the stored value: \(error)" }
            } else if stored != nil {
                next.used.values[name] = wanted
            }
            let disputed = cluster.disagrees(next.used[name], on: name) ? stored : nil
            if let disputed, disputed != next.reported[name] {
                logger.warning(
                    "this member disagrees with the cluster's setting; \(advice)",
                    metadata: [
                        "setting": "\(name.rawValue)", "used": "\(next.used[name])",
                        "stored": "\(disputed)",
                    ])
            }
            next.reported[name] = disputed
        }
        state.withLock { [next] in
            ($0.cluster, $0.used, $0.reported) = (next.cluster, next.used, next.reported)
        }
    }

    private func publish(to known: SettingsState) async throws {
        var (cluster, operations) = (known, [Operation]())
        let flags = flags(in: known)
        if cluster.flags.updateValue(flags, forKey: store.member) != flags {
            operations.append(
                .put(
                    PutRequest(
                        key: SettingsState.flagsKey(of: store.member), value: Bytes(flags.text.utf8)
                    )))
        }
        operations += cluster.adoptions.map { $0.putIfAbsent($1) }
        // The record of a member that is not listed would never be read back.
        guard !operations.isEmpty, known.members.contains(store.member) else { return }
        // A base that was stored meanwhile must not seem older than these flags. Its change brings another attempt.
        _ = try await store.write(
            TxnRequest(compares: known.basesUnchanged, success: operations), .system)
    }

    /// Takes the keyspaces that serve by now off the list of those that were not restored.
    private func forgetOpened() async throws {
        for listed in notRestored {
            let group = (listed.isShard ? nil : store.shards(of: listed)?.groups.first) ?? listed
            let isDeleted = listed.isShard && store.shards(of: listed.whole) == nil
            func isOpen(linearizable: Bool) async throws -> Bool {
                try await store.value(
                    .probe(linearizable: linearizable), RequestContext.system.with(group)
                ) { !$0.restoreProgress.isClosed }.get()
            }
            if isDeleted {
                guard
                    try await store.keyspaces(linearizable: true, .system).get().shardMap(
                        of: listed.whole) == nil
                else { continue }
            } else {
                guard store.location(of: group) == .here, try await isOpen(linearizable: false),
                    try await isOpen(linearizable: true)
                else { continue }
            }
            let deletion = DeleteRangeRequest(range: .key(ClusterSettings.key(notRestored: listed)))
            _ = try await store.write(TxnRequest(success: [.deleteRange(deletion)]), .system)
        }
    }

    /// In Prometheus's text format.
    package func metrics() -> String {
        let state = state.withLock(\.self)
        func label(_ name: String, _ value: String) -> String {
            "\(name)=\"\(value.filter { $0 != "\"" && $0 != "\\" })\""
        }
        let risks: [String] = ClusterSettings.Name.allCases.compactMap { name in
            name.risk(of: state.used[name]).map {
                "\(label("setting", name.rawValue)),\(label("risk", $0))"
            }
        }
        return MetricLine.text([
            MetricLine(
                name: "spine_setting_disagrees",
                help: "1 if the value that this member uses is not the cluster's stored one.",
                type: "gauge",
                samples: ClusterSettings.Name.allCases.map { name in
                    let labels = [
                        label("setting", name.rawValue),
                        label("used", name.abbreviating(state.used[name])),
                        label("stored", name.abbreviating(state.cluster.stored[name])),
                    ]
                    return (labels.joined(separator: ","), state.reported[name] == nil ? "0" : "1")
                }),
            MetricLine(
                name: "spine_setting_risky", help: "1 for a setting whose value can do harm.",
                type: "gauge", samples: risks.map { ($0, "1") }),
            .gauge(
                "spine_keyspaces_not_restored", "Keyspaces and shards that a restore has left out.",
                state.cluster.stored.notRestored.count),
        ])
    }
}
