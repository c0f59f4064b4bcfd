import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRestore

/// The records that a revert must undo together or not at all.
///
/// A record returns past all its selected versions at once, so transactions that share a record form a *unit*. A unit
/// is binding if one of its transactions wrote to several groups. In a keyspace with such transactions all units are, because
/// its writers cannot tell which keys share a shard. That excludes FHIR bases, where a forged order must go even if its Task stays.
final class RevertUnits {
    private struct Node {
        var parent: Int
        var isBinding: Bool
        var isKept = false
    }

    private var indices: [KeyspaceID: [TransactionKey: Int]] = [:]
    private var nodes: [Node] = []
    private let bindsAll: Bool

    init(_ selection: RecordScope) { bindsAll = selection.requiresWholeTransactions }

    /// Those that may have a binding unit.
    static func keyspaces(of source: any RestoreSource, in selection: RecordScope) -> [KeyspaceID] {
        let sharded = Set(source.keyspaces.filter(\.hasLaterTransactions).map(\.id.whole))
        return selection.keyspaces(of: source).filter {
            selection.requiresWholeTransactions
                || !selection.allowsPartialTransactions && sharded.contains($0.whole)
        }
    }

    /// Call it for every record before `bound`.
    func add(_ step: RevertPlan.Step) {
        guard step.belongsToUnit else { return }
        for key in step.keptTransactions {
            let kept = root(node(key, step.keyspace))
            nodes[kept].isKept = true
        }
        guard let first = step.transactions.first.map({ root(node($0, step.keyspace)) }) else {
            return
        }
        if step.isKept { nodes[first].isKept = true }
        for key in step.transactions.dropFirst() {
            let other = root(node(key, step.keyspace))
            nodes[other].parent = first
            nodes[first].isBinding = nodes[first].isBinding || nodes[other].isBinding
            nodes[first].isKept = nodes[first].isKept || nodes[other].isKept
        }
    }

    /// The step with its unit, or as `keepTransaction` if another record of that stays.
    func bound(_ step: RevertPlan.Step) -> RevertPlan.Step {
        guard step.belongsToUnit, step.isWrite,
            let unit = step.transactions.last.flatMap({ indices[step.keyspace.whole]?[$0] }).map(
                root), nodes[unit].isBinding
        else { return step }
        var step = step
        if nodes[unit].isKept { step.action = .keepTransaction } else { step.unit = unit }
        return step
    }

    func keep(_ unit: Int) { nodes[unit].isKept = true }
    func isKept(_ unit: Int) -> Bool { nodes[unit].isKept }

    private func node(_ key: TransactionKey, _ keyspace: KeyspaceID) -> Int {
        if let known = indices[keyspace.whole]?[key] { return known }
        indices[keyspace.whole, default: [:]][key] = nodes.count
        let isBinding = bindsAll || key.isAcrossGroups || !keyspace.isFHIR
        nodes.append(Node(parent: nodes.count, isBinding: isBinding))
        return nodes.count - 1
    }

    private func root(_ start: Int) -> Int {
        var index = start
        while nodes[index].parent != index {
            nodes[index].parent = nodes[nodes[index].parent].parent
            index = nodes[index].parent
        }
        return index
    }
}

extension RevertPlan.Step {
    var isKept: Bool { isOutside || ![.restore, .delete, .none].contains(action) }

    /// An erasure holds no other record back. Subscriptions and definitions must return before the other resources.
    var belongsToUnit: Bool {
        !isErased
            && (!keyspace.isFHIR || isOfResource && !isOfSubscription && phase != .definitions)
    }
}
