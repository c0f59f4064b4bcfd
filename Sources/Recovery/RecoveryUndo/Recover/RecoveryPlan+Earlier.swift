import Primitives
import RecoveryReconciliation
import RecoveryRepository

extension RecoveryPlan {
    /// The steps that release 0.4.0 performed. Its plans are read and checked, but not run.
    var stepsOfVersionOne: [Step] {
        guard method == .revert else { return [.restore, .replay, .verify, .release, .backups] }
        // Its revert has one period. With several, it also undoes the honest writes between them.
        let isExact: Bool = Set(exclusions.map { [$0.from, $0.to] }).count == 1
        return [.revert] + (isExact ? [] : [.replay]) + [.verify, .backups]
    }
}
