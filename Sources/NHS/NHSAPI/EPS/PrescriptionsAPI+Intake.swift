import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore

/// The steps around the life cycle: checks that store nothing, and the forms that suppliers' systems send and parse.
extension PrescriptionsAPI {
    /// `$validate`: what a message would be refused for, whatever is stored. An order needs no signature.
    ///
    /// - Parameter showsWarnings: as at the national service, a warning then gives status 400.
    func validate(_ body: JSONValue, showsWarnings: Bool, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let message = try PrescriptionMessage.read(
            body, at: PrescriptionMessage.endpoint(of: body), zone: store.zone,
            needsSignature: false)
        let found = try await check(message, wantsWarnings: showsWarnings, store)
        let issues: [JSONValue] =
            [["severity": "information", "code": "informational"]] + (showsWarnings ? found : [])
        return FacadeResponse(
            issues.contains { $0["severity"] == "warning" } ? 400 : 200,
            ["resourceType": "OperationOutcome", "issue": .array(issues)])
    }

    /// `$prepare`. It refuses a faulty order before the prescriber signs it.
    func prepare(_ call: Call, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let (message, now) = (call.message, store.milliseconds)
        guard case .order(let order) = message.content, let id = message.prescription,
            let patient = message.patient
        else {
            throw ServiceError(
                .invalidValue,
                "MessageHeader.eventCoding.code must be prescription-order at this path")
        }
        _ = try await check(message, wantsWarnings: false, store)
        do { try await store.checkOrganisations(of: message, patient: nil) } catch {
            // Only a refusal depends on PDS.
            let identity = try await store.patient(patient).identity
            try await store.checkOrganisations(of: message, patient: identity)
        }
        store.warnOfSender(of: message)
        // The date of an earlier signature will not count.
        let entries: [JSONValue] = message.body.items("entry").filter {
            $0["resource"]?["resourceType"] != "Provenance"
        }
        let received = call.received(try call.receipt(), at: now, for: patient, nil, store)
        let doubts: [EPSWarning] = await store.patientWarnings(ofUnsigned: message)
        let new = Prescription(order, id: id, received)
        let warnings =
            doubts.map { $0.waived(if: call.confirmation != nil) }
            + new.warnings(
                order: message.body.with("entry", items: entries), law: store.law)
        try settings.enforce(onOrder: new, warnings)
        var response = try settings.prepare(message.body, at: now)
        response.body = store.warned(response.body, warnings)
        return response
    }

    func submit(_ call: Call, _ store: ResourceStore) async throws -> FacadeResponse {
        guard let id = call.message.prescription else {
            return try await NominatedDownload(call: call, store: store).response()
        }
        let receipt: Receipt = try call.receipt()
        if let fault = call.message.faultOfNewOrder {
            // A stored order may predate the rule, and its retry must not be told that its order failed.
            let isRetry = try await store.read {
                try StoredPrescription(id, in: $0)?.prescription.steps[0].request?.key
                    == receipt.name
            }
            guard isRetry else { throw fault }
        }
        return try await RefusalFence(receipt.name, id, store).respond(to: call.message) {
            try await process(call, id, receipt, store)
        }
    }

    /// See `PrescriptionMessage.attributedToHolder`.
    func holdersMessage(of call: Call, _ store: ResourceStore) async throws -> PrescriptionMessage?
    {
        guard call.message.isTaskUnderPrescribersCode, let id = call.message.prescription else {
            return nil
        }
        let key = try call.receipt().name
        return try await store.read {
            try StoredPrescription(id, in: $0).flatMap {
                call.message.attributedToHolder(of: $0.prescription, key: key)
            }
        }
    }

    static func json(_ body: FacadeBody) throws(ServiceError) -> JSONValue {
        do { return try JSONValue(body: body, .notWellFormed) } catch {
            throw ServiceError(
                error.code, "Failed to parse JSON encoded FHIR content. \(error.diagnostics)")
        }
    }

    private func check(_ message: PrescriptionMessage, wantsWarnings: Bool, _ store: ResourceStore)
        async throws -> [JSONValue]
    {
        if let fault = message.faultOfNewOrder { throw fault }
        let id = store.newID()
        return try await store.validate(
            message.bundle(id: id, patient: message.patient ?? ""), type: "Bundle", id: id,
            wantsWarnings: wantsWarnings)
    }
}
