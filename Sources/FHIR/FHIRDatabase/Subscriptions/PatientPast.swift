import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// One Patient just before and just after a write, which may be that of a record that is merged into it.
package struct PatientPast: Sendable {
    private struct State: Sendable {
        var identity: PatientIdentity?
        var shown: JSONObject?

        var restriction: Demographics.Confidentiality { identity?.restriction ?? .unrestricted }
    }

    package let id: String
    /// nil unless it was the current record of a person who was neither restricted nor invalidated.
    package let before: JSONObject?
    /// Also nil if the person has been restricted since. That write is then a change too.
    package let after: JSONObject?
    package let changesRestriction: Bool

    /// The written Patient, and then its survivors before and after the write.
    package static func all(around version: RecordVersion, in partition: Partition)
        async throws(FHIRFailure) -> [PatientPast]
    {
        guard let id = ResourceKey(version.key)?.id else { return [] }
        let reader = ChangeReader(
            ChangeSelection(types: [], filters: [:]) { _, _ in [] }, in: partition, base: "")
        /// - Parameter offset: -1 for the state before the write, 0 for that after it, and nil for the present.
        func states(of ids: [String], _ offset: Int?) async throws(FHIRFailure) -> [State] {
            let point: ChangePoint? = offset.map {
                ChangePoint(
                    revisions: [
                        partition.number: Revision(version.modRevision.rawValue + Int64($0))
                    ],
                    time: partition.isWholeBase
                        ? nil : Int(clamping: version.timestamp.microseconds) + $0)
            }
            return try await reader.judge(at: point) { judge in
                try ids.map { try state(of: $0, in: judge.view) }
            }
        }
        var before: [State] = try await states(of: [id], -1)
        var after: [State] = try await states(of: [id], 0)
        let survivors: [String] = Set((before + after).compactMap { $0.identity?.current })
            .subtracting([id]).sorted()
        if !survivors.isEmpty {
            before += try await states(of: survivors, -1)
            after += try await states(of: survivors, 0)
        }
        let ids: [String] = [id] + survivors
        let now: [State] = try await states(of: ids, nil)
        return ids.indices.map { (at: Int) -> PatientPast in
            let isOpen: Bool = now[at].restriction == .unrestricted
            return PatientPast(
                id: ids[at], before: before[at].shown, after: isOpen ? after[at].shown : nil,
                changesRestriction: after[at].identity?.isInvalidated == false
                    && before[at].restriction != after[at].restriction)
        }
    }

    /// One person with too many records must not stop everybody's events. Any of those records may be restricted.
    package static func identity(of id: String, in view: SearchView) throws -> PatientIdentity? {
        do { return try view.patientRecords.identity(ofPatient: id) } catch let error as SearchError
            where error == PatientIdentity.tooManyRecords
        {
            var unknown = PatientIdentity(ids: [id])
            unknown.restriction = .veryRestricted
            return unknown
        }
    }

    private static func state(of id: String, in view: SearchView) throws -> State {
        guard let found = try identity(of: id, in: view) else { return State() }
        let isShown: Bool =
            found.current == id && found.restriction == .unrestricted && !found.isInvalidated
        return State(
            identity: found, shown: isShown ? try view.patientRecords.patient(id)?.tree : nil)
    }
}
