import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import NHSStore

/// The clinical prescription tracker (docs/reference/eps.md).
struct TrackerAPI: FHIRFacade {
    /// Prescriptions, each with all its issues.
    private static let pageCount = 200

    let base: String
    let settings: EPSSettings
    let service = NHSService.eps
    let mount = "/clinical-prescription-tracker"
    let contentType = "application/fhir+json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }
        guard path.first == "RequestGroup", path.count <= 2 else {
            throw ServiceError(.notFound, "This API has only /RequestGroup and /RequestGroup/ID")
        }
        guard request.method == "GET" else {
            throw ServiceError(.badRequest, "The tracker takes only GET", status: 405)
        }
        let isSearch = path.count == 1
        func value(_ name: String) -> String? { request.query.first { $0.name == name }?.value }
        // A query reads an unescaped `+` as a space.
        let given =
            isSearch
            ? value("prescriptionId").map { String($0.map { $0 == " " ? "+" : $0 }) } : path[1]
        let (number, page, issue) = (value("nhsNumber"), value("page"), value("issueNumber"))
        let id = given.flatMap(PrescriptionID.init)
        var operation = FacadeOperation(
            isSearch ? "eps-search" : "eps-read", resource: id.map { "Task/\($0.taskID)" }
        ) {
            try check(
                request,
                takes: isSearch ? ["nhsNumber", "prescriptionId", "page"] : ["issueNumber"])
            if let given, id == nil { throw PrescriptionID.invalid(given, .invalidValue) }
            if let id, number == nil, page == nil {
                return { store, _ in try await read(id, issue: issue, isSearch: isSearch, store) }
            }
            if id != nil, number != nil {
                // The NHS's client tests compare this text.
                throw ServiceError(
                    .invalidValue,
                    "Invalid query string parameters; only prescriptionId or nhsNumber must be provided, not both."
                )
            }
            guard let number else {
                throw ServiceError(.invalidValue, "Search by either prescriptionId or nhsNumber")
            }
            guard NHSNumber.isValid(number) else {
                throw ServiceError(.invalidValue, "\(quoted(number)) is not a valid NHS number")
            }
            return { store, _ in try await search(number, page: page, url: request.base, store) }
        }
        operation.patient = number.flatMap { NHSNumber.isValid($0) ? $0 : nil }
        return operation
    }

    func response(for error: any Error) -> FacadeResponse {
        let cause = ServiceError(error, invalid: .invalidValue)
        var response = cause.response(
            system: "https://fhir.nhs.uk/CodeSystem/Spine-ErrorOrWarningCode")
        response.body = TrackerElements.outcome(of: cause) ?? response.body
        if response.status == 405 { response.headers["Allow"] = "GET" }
        return response.dated
    }

    private static func held(_ id: PrescriptionID) -> String {
        "\(id.text) is held after a recovery, and may have been dispensed or cancelled since the status shown"
    }

    private func check(_ request: FacadeRequest, takes names: [String]) throws(ServiceError) {
        guard
            request.grant.isUnrestricted || request.grant.services.prescriptions.contains(.tracker)
        else {
            throw ServiceError(
                .accessDenied, "This request needs the scope or role spine/eps.tracker")
        }
        _ = try request.requestID(missing: .missingValue, invalid: .invalidValue)
        var unused = Set(names)
        for (name, _) in request.query where unused.remove(name) == nil {
            throw ServiceError(
                .invalidValue,
                "The parameter \(quoted(name)) is repeated, or is not one of \(names.joined(separator: ", "))"
            )
        }
    }

    private func read(_ id: PrescriptionID, issue: String?, isSearch: Bool, _ store: ResourceStore)
        async throws -> FacadeResponse
    {
        guard issue?.isDigits != false else {
            throw ServiceError(.invalidValue, "issueNumber must be a whole number, from 1")
        }
        let now = store.milliseconds
        let hints = ReadHints(withBundle: StoredPrescription.key(id), needsRegistry: true)
        let found = try await store.read(hints: hints) {
            view -> (StoredPrescription, Int, [StoredMessage], ResolvedPatient)? in
            guard let stored = try StoredPrescription(id, in: view) else {
                if let hold = try StoredPrescription.hold(on: id, in: view) { throw hold }
                return nil
            }
            let prescription = stored.prescription
            let patient: ResolvedPatient = try view.patient(prescription.patient, withDetails: true)
            try view.endIfRunningAgain()
            let number = issue.map { Int($0) ?? 0 } ?? prescription.currentIssue(at: now).number
            let steps =
                [prescription.steps[0]] + (isSearch ? [] : prescription.notifications(of: number))
            let messages: [StoredMessage] = try steps.compactMap {
                try StoredMessage(of: $0, in: view)
            }
            return (stored, number, messages, patient)
        }
        guard let (stored, number, messages, patient) = found else {
            guard isSearch else {
                throw ServiceError(.notFound, "There is no prescription \(id.text)")
            }
            var view = TrackerView(now: now, newID: randomResourceID)
            return FacadeResponse(200, view.summaries(of: [], order: nil, next: nil))
        }
        let order: StoredMessage? = messages.first {
            $0.resource.id == stored.prescription.steps[0].request?.bundle
        }
        let doubt: EPSWarning? = order.flatMap {
            store.patientWarning(ofOrder: $0.resource, of: stored.prescription, patient)
        }
        let sources: [SealedResource] = [stored.resource] + messages.map(\.resource)
        let body = try await store.disclose(
            all: sources, about: patient, as: TrackerView.profile
        ) { screened, restriction in
            let (prescription, messages) = (stored.prescription, screened.dropFirst())
            var view = TrackerView(
                now: now, identity: patient.identity, isRedacted: restriction != .unrestricted,
                newID: randomResourceID)
            if stored.resource.isHeld { view.warn(Self.held(id), code: "lock-error") }
            if let doubt { view.warnLast(doubt.text) }
            for text in store.exceptionWarnings(for: [prescription], patient: patient.identity) {
                view.warnLast(text)
            }
            if let text = signatureWarning(for: prescription, order, at: now) {
                view.warn(text, code: "security")
            }
            if isSearch {
                return view.summaries(of: [prescription], order: messages.first?.json, next: nil)
            }
            guard (1...prescription.issueCount).contains(number) else {
                throw ServiceError(
                    .notFound, "The prescription has issues 1 to \(prescription.issueCount)")
            }
            let byID = Dictionary(messages.map { ($0.id, $0.json) }) { $1 }
            return view.details(of: prescription, issue: number, messages: byID)
        }
        return FacadeResponse(200, body)
    }

    /// The patient's prescriptions, the most recently changed first.
    private func search(_ number: String, page: String?, url: String, _ store: ResourceStore)
        async throws -> FacadeResponse
    {
        let order = [("_sort", "-_lastUpdated"), ("_count", "\(Self.pageCount)")]
        let found = try await store.search(
            "Task", Prescription.search(patients: [number]) + order, page: page)
        let now: Int64 = store.milliseconds
        let states: [Prescription?] = found.resources.map {
            StoredPrescription.prescription(in: $0)
        }
        let readable: [Prescription] = states.compactMap { $0 }
        let orders: PatientOrders = try await store.read(hints: ReadHints(patient: number)) {
            try self.orders(of: number, among: readable, at: now, in: $0)
        }
        let patient: ResolvedPatient = orders.patient
        let next = found.next.map { "\(url)/RequestGroup?nhsNumber=\(number)&page=\($0)" }
        let body = await store.disclose(all: found.resources, about: patient) { _, _ in
            var view = TrackerView(now: now, identity: patient.identity, newID: randomResourceID)
            var prescriptions: [Prescription] = []
            for (state, resource) in zip(states, found.resources) {
                guard let prescription = state else {
                    view.warn(StoredPrescription.damaged(resource.id).diagnostics)
                    continue
                }
                if (patient.identity?.ids ?? [number]).contains(prescription.patient) {
                    prescriptions.append(prescription)
                    if resource.isHeld { view.warn(Self.held(prescription.id), code: "lock-error") }
                    if resource.awaitsReview {
                        view.warn(
                            "Prescription \(prescription.id.text) was ordered or changed during a wrong merge, and may be another person's"
                        )
                    }
                } else {
                    view.warn(
                        "A prescription is left out, because its NHS number is linked to this one but not merged with it in PDS"
                    )
                }
            }
            for each in orders.unfinished {
                guard let stored = each.order,
                    let doubt = store.patientWarning(
                        ofOrder: stored.resource, of: each.prescription, patient)
                else { continue }
                view.warnLast("\(each.prescription.id.text): \(doubt.text)")
            }
            for text in store.exceptionWarnings(for: prescriptions, patient: patient.identity) {
                view.warnLast(text)
            }
            for each in orders.unfinished {
                if let text = signatureWarning(for: each.prescription, each.order, at: now) {
                    view.warn(text, code: "security")
                }
            }
            guard let newest = orders.newest else {
                return view.summaries(of: prescriptions, order: nil, next: next)
            }
            return store.disclose(newest.resource, about: patient) {
                view.summaries(of: prescriptions, order: $0.json, next: next)
            }
        }
        return FacadeResponse(200, body)
    }
}
