import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import Synchronization

/// Collects the audit events of one admitted request, and passes them to the gatekeeper.
///
/// Noting a resource twice changes nothing, so the body of a view, which may be run twice, can do it.
final class RequestAudit: Sendable {
    private struct Subjects {
        var resources: Set<String> = []
        var patients: Set<String> = []

        mutating func add(_ name: String, patients more: Set<String>) {
            resources.insert(name)
            patients.formUnion(more)
            if let key = ResourceKey(Bytes(name.utf8)), key.type == "Patient" {
                patients.insert(key.id)
            }
        }
    }

    /// The denied entries of a bundle are grouped by this.
    private struct Kind: Hashable {
        var interaction: String
        var isWrite: Bool
        var status: Int
    }

    private struct State {
        var read = Subjects()
        var written = Subjects()
        var denied: [Kind: Subjects] = [:]
    }

    let gatekeeper: any FHIRGatekeeper
    let admission: FHIRAdmission
    private let state = Mutex(State())

    init(_ gatekeeper: any FHIRGatekeeper, _ admission: FHIRAdmission) {
        self.gatekeeper = gatekeeper
        self.admission = admission
    }

    /// - Parameter content: the whole resource; nil if there is none.
    func noteRead(_ key: Bytes, _ content: @autoclosure () -> JSONObject?) {
        guard admission.auditsReads else { return }
        let patients = content().map(PatientReferences.ids(in:)) ?? []
        state.withLock { $0.read.add(String(decoding: key, as: UTF8.self), patients: patients) }
    }

    func noteRead(_ resource: Resource) { noteRead(resource.record.key, resource.tree) }

    func noteRead(_ record: Record) { noteRead(record.key, Self.content(record)) }

    func noteWritten(_ key: Bytes, _ content: @autoclosure () -> JSONObject?) {
        guard admission.auditsWrites else { return }
        let patients = content().map(PatientReferences.ids(in:)) ?? []
        state.withLock { $0.written.add(String(decoding: key, as: UTF8.self), patients: patients) }
    }

    /// For a version that was replaced, deleted or erased.
    func noteWritten(_ record: Record) { noteWritten(record.key, Self.content(record)) }

    /// Ignores a failure that is not a denial by scope.
    func noteFailure(_ failure: FHIRFailure, of request: FHIRRequest) {
        guard failure.isDeniedByScope else { return }
        noteDenial(
            of: Self.name(request), isWrite: request.isWrite, status: failure.status,
            resource: failure.deniedResource)
    }

    /// - Parameter resource: the `Type/id` that was asked for.
    func noteDenial(of interaction: String, isWrite: Bool, status: Int, resource: String?) {
        let kind = Kind(interaction: interaction, isWrite: isWrite, status: status)
        state.withLock { state in
            var subjects = state.denied.removeValue(forKey: kind) ?? Subjects()
            if let resource { subjects.add(resource, patients: []) }
            state.denied[kind] = subjects
        }
    }

    /// Records the events that have been noted since the last call.
    ///
    /// - Parameter isFirst: the request gets an event even if it touched no resource.
    /// - Returns: the failure to send instead of the response, if the gatekeeper withholds the data.
    func flush(_ request: FHIRRequest, status: Int, isFirst: Bool = true) async -> FHIRFailure? {
        await flush(Self.name(request), isWrite: request.isWrite, status: status, isFirst: isFirst)
    }

    func flush(_ interaction: String, isWrite: Bool, status: Int, isFirst: Bool = true) async
        -> FHIRFailure?
    {
        var noted = state.withLock { state in
            defer { state = State() }
            return state
        }
        if status >= 400 { noted.read = Subjects() }
        let needsEvent = isFirst && noted.denied.isEmpty
        let hasWritten = !noted.written.resources.isEmpty
        for (kind, subjects) in noted.denied.sorted(by: {
            ($0.key.interaction, $0.key.status) < ($1.key.interaction, $1.key.status)
        }) {
            _ = await record(kind, subjects, isDenied: true)
        }
        if admission.auditsWrites, hasWritten || needsEvent && isWrite {
            _ = await record(
                Kind(interaction: interaction, isWrite: true, status: status), noted.written)
        }
        guard admission.auditsReads,
            !noted.read.resources.isEmpty || needsEvent && !isWrite && !hasWritten,
            let denial = await record(
                Kind(interaction: interaction, isWrite: false, status: status), noted.read),
            status < 400
        else { return nil }
        guard isWrite || interaction == FHIRInteraction.bundle.rawValue else {
            return FHIRFailure(denial)
        }
        // 503 would tell the client that nothing was written.
        return FHIRFailure(.outcomeUnknown(reason: denial.message))
    }

    private func record(_ kind: Kind, _ subjects: Subjects, isDenied: Bool = false) async
        -> FHIRDenial?
    {
        let event = FHIRAuditEvent(
            interaction: kind.interaction, isWrite: kind.isWrite, isDenied: isDenied,
            status: kind.status, resources: subjects.resources.sorted(),
            patients: subjects.patients.sorted())
        return await gatekeeper.record(event, admission)
    }

    private static func name(_ request: FHIRRequest) -> String {
        request.interaction?.rawValue ?? "unknown"
    }

    private static func content(_ record: Record) -> JSONObject? {
        (try? JSONParser.parse(record.value))?.object
    }
}
