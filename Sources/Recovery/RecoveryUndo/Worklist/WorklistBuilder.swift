import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import RecoveryReconciliation
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Makes the worklist of one reconciliation, and gives each item the command that closes it.
final class WorklistBuilder {
    /// The items of further marked patients are closed with `--accept`.
    private static let patientsMax: Int = 1 << 20

    private(set) var holds: Int = 0
    private(set) var marks: Int = 0
    /// By the id of their item: those that were asked for.
    private(set) var wanted: [String: OpenRecord] = [:]

    private let wantedIDs: [String]
    private let directory: RecoveryDirectory
    private let writer: Worklist.Writer
    private let options: [String]
    /// The ids of the accepted items that are no records.
    private let accepted: Set<String>
    /// By the hash of a base and a patient: that of the only record which its marks stand for, or nil if there are several.
    private var markedRecords: [Int: Int?] = [:]

    /// - Parameter options: of the command line, for the identities and the cluster.
    init(in directory: RecoveryDirectory, options: [String], wanting ids: [String], scratch: String)
        throws
    {
        (self.directory, self.options, wantedIDs) = (directory, options, ids)
        (writer, accepted) = (Worklist.Writer(scratch: scratch), try directory.acceptedTasks())
    }

    private var clusterOptions: [String] {
        stride(from: 1, to: options.count, by: 2).filter { options[$0 - 1] != "--identity" }
            .flatMap { options[($0 - 1)...$0] }
    }

    private func command(_ words: [String]) -> String {
        "spinectl " + AdministrativeFact.quoted(words)
    }

    private func closing(_ item: WorkItem, with option: String, _ options: [String]) -> String {
        let path: String = (directory.path.hasPrefix("-") ? "./" : "") + directory.path
        return command(["recover", "check", path, option, item.id] + options)
    }

    /// Counts the holds and marks of every base, and lists those of this incident.
    func addHolds(
        of cluster: any ClusterAccess, by plan: RecoveryPlan, to open: OpenRecords,
        _ workspace: Workspace
    )
        async throws
    {
        for base in try await HoldsOperation().bases(of: cluster, workspace) {
            try await cluster.run(keyspace: base.name) { client in
                var next: Spine_V1_ListHoldsRequest? = Spine_V1_ListHoldsRequest()
                while let request = next {
                    let page: Spine_V1_ListHoldsResponse = try await client.reconcile(
                        MethodPath.Reconcile.listHolds, request, Spine_V1_ListHoldsResponse.self)
                    next = page.hasNext ? page.next : nil
                    for stored in page.found.holds {
                        guard
                            let hold = RecoveryHold(
                                key: Bytes(stored.key), value: Bytes(stored.value))
                        else { continue }
                        // Another incident's worklist has the others, with their own clean values.
                        let isOwn: Bool = hold.time >= plan.clean
                        count(hold, in: base, isOwn: isOwn)
                        guard isOwn else { continue }
                        try open.add(hold, in: base, partition: Int(page.found.partition))
                    }
                    workspace.progress("counting holds", holds + marks, of: 0)
                }
            }
        }
    }

    private func count(_ hold: RecoveryHold, in base: KeyspaceID, isOwn: Bool) {
        guard hold.mark != nil else { return holds += 1 }
        marks += 1
        let (patient, record) = ([base.name, hold.resource].hashValue, hold.markedRecord.hashValue)
        if let known = markedRecords[patient] {
            if known != record || !isOwn { markedRecords[patient] = .some(nil) }
        } else if markedRecords.count < Self.patientsMax {
            markedRecords[patient] = .some(isOwn ? record : nil)
        }
    }

    func add(_ open: OpenRecord) throws {
        var item = try WorkItem(open)
        if wantedIDs.contains(item.id) { wanted[item.id] = open }
        let holds: [RecoveryHold] = open.holds.map(\.hold)
        // `holds clear` ends all marks of a patient, including those of another open item.
        let hasOnlyOwnMarks: Bool =
            open.findings.isEmpty
            && holds.allSatisfy {
                $0.mark != nil
                    && markedRecords[[open.keyspace.name, $0.resource].hashValue]
                        == .some($0.markedRecord.hashValue)
            }
        if open.repair != nil {
            item.command = closing(item, with: "--revert", options)
        } else if hasOnlyOwnMarks {
            let patients: [String] = Set(holds.map(\.resource)).sorted().flatMap {
                ["--record", $0]
            }
            item.command = command(
                ["backup", "holds", "clear", "--marks", "--keyspace", open.keyspace.name] + patients
                    + clusterOptions)
        }
        try add(item)
    }

    func add(_ change: Account.Change) throws {
        guard change.state != .settled else { return }
        var item = try WorkItem(change)
        if let own = change.command {
            // The options go before any `--`. A restore's command has them already.
            var words: [Substring] = own.split(separator: " ", maxSplits: 3)
            if !own.hasPrefix("spinectl backup restore "), !clusterOptions.isEmpty {
                words.insert(
                    AdministrativeFact.quoted(clusterOptions)[...],
                    at: own.contains(" -- ") ? 3 : words.count)
            }
            item.command = words.joined(separator: " ")
        } else if item.unaccounted {
            // A load into a built-in keyspace cannot be undone in place.
            item.command = command(["recover", "plan", "DIR", "--endpoints", "EMPTY-CLUSTER"])
        }
        try add(item)
    }

    /// - Parameter words: of a command after which a reconciliation no longer finds the task.
    func add(task: String, closedBy words: [String]? = nil, onCluster: Bool = true) throws {
        var item = try WorkItem(task: task)
        if let words { item.command = command(words + (onCluster ? clusterOptions : [])) }
        try add(item)
    }

    func isAccepted(_ sentence: String) throws -> Bool {
        accepted.contains(try WorkItem.id(of: sentence))
    }

    private func add(_ item: WorkItem) throws {
        guard item.kind == .record || !accepted.contains(item.id) else { return }
        var item: WorkItem = item
        if item.command.isEmpty { item.command = closing(item, with: "--accept", clusterOptions) }
        try writer.add(item)
    }

    func finish(limitation: String?) throws -> Worklist {
        try writer.write(into: directory, compared: .now, limitation: limitation)
    }
}
