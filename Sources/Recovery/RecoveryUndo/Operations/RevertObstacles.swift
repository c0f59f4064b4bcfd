import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecoveryRepository
import WireProtocol

extension RevertPlan {
    private static let obstaclesMax: Int = 20

    /// Asks the cluster why resources cannot be written: before `apply` the planned ones, and after it the duplicates.
    ///
    /// - Returns: a sentence for each of the first ones. If nothing stands in a planned write's way, it is only named.
    @inline(never) func obstacles() async throws -> [String] {
        var (blocked, others): ([String], [String]) = ([], [])
        let cursor = try (applied ?? steps).cursor()
        while blocked.count < Self.obstaclesMax,
            let step = try cursor.nextStep(where: {
                applied == nil ? $0.isWrite : $0.action == .keepDuplicate
            })
        {
            let name: String = "\(RevertOperation.display(step.key)) in \(step.keyspace.whole)"
            if let obstacle = try await obstacle(to: step) {
                blocked.append("\(name) cannot be reverted, because \(obstacle)")
            } else if applied == nil, others.count < Self.obstaclesMax {
                others.append("\(name) is not reverted yet")
            }
        }
        return blocked.isEmpty ? others : blocked
    }

    private func obstacle(to planned: Step) async throws -> String? {
        guard planned.isOfResource else { return nil }
        var step: Step = planned
        if step.action.isAmendment {
            let live: Record? = try await writer.live(step)
            let amended: Record? = try step.amendment(of: live)
            step.earlier = amended
        }
        guard let record = step.earlier else { return nil }
        let response: Spine_V1_RevertResponse = try await writer.call(step, checkOnly: true)
        guard response.duplicate else { return nil }
        if let holder = response.referrers.first {
            let other: String = RevertOperation.display(Bytes(holder))
            return
                "\(other) now has one of its unique values; correct or delete \(other), or write this record yourself"
        }
        guard step.key.starts(with: "Patient/".utf8),
            let tree = (try? JSONParser.parse(record.value))?.object,
            let survivor = PatientIdentity.successor(of: tree)
        else { return "another resource now has one of its unique values; correct that one" }
        return
            "its survivor Patient/\(survivor) has since been merged into it; separate them with $unmerge"
    }
}
