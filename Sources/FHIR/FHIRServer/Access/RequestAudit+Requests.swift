import FHIRCore
import FHIRDatabase
import FHIRSearch

extension RequestAudit {
    /// Notes the patients that a request, or an entry of a bundle, asks about.
    func noteRequest(_ request: FHIRRequest) {
        note(PatientClues(request), isWrite: request.isWrite)
        if let resource = Self.resource(request) { noteNamed(resource) }
    }

    /// For an entry of a batch, whose failure leaves the status at 200.
    func noteFailure(_ failure: FHIRFailure, ofEntry request: FHIRRequest) {
        noteFailure(failure, of: request)
        guard !failure.isDeniedByScope, let resource = Self.resource(request) else { return }
        noteAttempt(on: resource, isWrite: request.isWrite)
    }

    private static func resource(_ request: FHIRRequest) -> String? {
        request.route.resourceType.flatMap { type in request.route.id.map { "\(type)/\($0)" } }
    }

    /// Ignores a failure that is not a denial by scope.
    func noteFailure(_ failure: FHIRFailure, of request: FHIRRequest) {
        guard failure.isDeniedByScope else { return }
        noteDenial(
            of: Self.name(request), isWrite: request.isWrite, outcome: .failed(failure.kind),
            resource: failure.deniedResource, asked: PatientClues(request))
    }

    /// Records the events that have been noted since the last call.
    ///
    /// - Parameter isFirst: the request gets an event even if it touched no resource.
    /// - Returns: the failure to send instead of the response, if the gatekeeper withholds the data.
    func flush(_ request: FHIRRequest, status: Int, isFirst: Bool = true) async -> FHIRFailure? {
        await flush(
            Self.name(request), isWrite: request.isWrite, outcome: FHIROutcome(status: status),
            isFirst: isFirst)
    }

    private static func name(_ request: FHIRRequest) -> String {
        request.interaction?.rawValue ?? "unknown"
    }

}

extension PatientClues {
    init(_ request: FHIRRequest) {
        self.init()
        let type = request.route.resourceType
        if let type, let id = request.route.id { add(resource: "\(type)/\(id)") }
        switch request.route {
        case .search(let scope), .compartment(let scope):
            if let owner = scope.compartment { add(resource: "\(owner.type)/\(owner.id)") }
        default: break
        }
        let criteria = request.ifNoneExist.flatMap { try? FHIRService.criteria($0) } ?? []
        add(request.parameters + criteria, of: type)
        // The entries of a bundle are requests of their own.
        if case .json(let body) = request.body, request.route != .base { add(body: body) }
    }

    /// For a request to a facade, or one that has no FHIR route.
    ///
    /// - Parameter target: nil if it is malformed.
    init(target: RequestHead.Target?) {
        self.init()
        add(target: target)
    }

    /// - Parameter depth: the segments of a facade's mount, which name no resource.
    mutating func add(target: RequestHead.Target?, skipping depth: Int = 0) {
        guard let target else { return }
        for (type, id) in zip(target.path.dropFirst(depth), target.path.dropFirst(depth + 1)) {
            if type == "Patient" {
                if ResourceID.isValid(id) { add(patient: id) }
            } else if ResourceType.exists(type) {
                add(resource: "\(type)/\(id)")
            }
        }
        add(target.query, of: nil)
    }

}
