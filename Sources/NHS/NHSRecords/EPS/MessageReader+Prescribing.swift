import FHIRCore
import JSON

extension MessageReader {
    /// A stored order may have more items than a new one.
    private static let storedItemsMax = 16
    private static let urgentPriorities = ["urgent", "asap", "stat"]

    func order(_ zone: LocalZone, needsSignature: Bool) throws(ServiceError) -> PrescriptionMessage
    {
        let requests = resources("MedicationRequest")
        guard !requests.isEmpty else {
            throw ServiceError(.tooFewValues, "An order needs a MedicationRequest")
        }
        guard requests.count <= Self.storedItemsMax else { throw PrescriptionMessage.tooManyItems }
        var message = try prescribing(requests, content: .release)
        let course = try course(of: requests)
        let nominated = try common(requests, "dispenseRequest.performer") {
            request throws(ServiceError) -> String? in
            guard let performer = request["dispenseRequest"]?["performer"] else { return nil }
            return try organisation(performer, from: request, "dispenseRequest.performer")
        }
        func bound(_ name: String) throws(ServiceError) -> DateInterval? {
            try common(requests, "validityPeriod.\(name)") {
                request throws(ServiceError) -> DateInterval? in
                guard let value = request["dispenseRequest"]?["validityPeriod"]?[name] else {
                    return nil
                }
                let interval = value.string.flatMap { DateInterval($0, zone: zone) }
                return .some(try required(interval, "validityPeriod.\(name)"))
            }
        }
        let items: [Prescription.Item] = try requests.map { request throws(ServiceError) in
            try orderedItem(request, isRepeating: course == Prescription.repeatDispensing)
        }
        guard Set(items.map(\.id)).count == items.count else {
            throw ServiceError(.invalidValue, "Two MedicationRequests have the same identifier")
        }
        let signatures = resources("Provenance").flatMap { $0.items("signature") }
        guard
            !needsSignature || signatures.contains(where: { $0["data"]?.string?.isEmpty == false })
        else {
            throw ServiceError(.missingSignature, "An order needs a Provenance with signature.data")
        }
        message.content = .order(
            .init(
                patient: try required(message.patient, "subject"), nominated: nominated,
                course: course, start: try bound("start").map { $0.lower / 1_000 },
                end: try bound("end").map { $0.upper / 1_000 }, items: items,
                isUrgent: requests.contains {
                    $0["priority"]?.string.map(Self.urgentPriorities.contains) == true
                }))
        return message
    }

    func cancel() throws(ServiceError) -> PrescriptionMessage {
        let requests = resources("MedicationRequest")
        guard requests.count == 1, let request = requests.first else {
            throw ServiceError(
                .invalidValue, "A prescription-order-update must have exactly one MedicationRequest"
            )
        }
        guard request["status"] == "cancelled" else {
            throw ServiceError(.invalidValue, "MedicationRequest.status must be 'cancelled'")
        }
        let reason = try token(request["statusReason"]?.firstCode, "MedicationRequest.statusReason")
        return try prescribing(requests, content: .cancel(item: item(request), reason: reason))
    }

    /// As at the national service, a mixture of acute and continuous items is an acute prescription.
    private func course(of requests: [JSONValue]) throws(ServiceError) -> String {
        let codes: [String] = try requests.map { request throws(ServiceError) in
            try required(request["courseOfTherapyType"]?.firstCode, "courseOfTherapyType")
        }
        for course in ["continuous", Prescription.repeatDispensing] where Set(codes) == [course] {
            return course
        }
        guard Set(codes).isSubset(of: ["acute", "continuous"]) else {
            throw ServiceError(
                .invalidValue,
                "courseOfTherapyType must be acute or continuous in each item, or \(Prescription.repeatDispensing) in all"
            )
        }
        return "acute"
    }

    private func prescribing(_ requests: [JSONValue], content: PrescriptionMessage.Content)
        throws(ServiceError) -> PrescriptionMessage
    {
        let patient = try common(requests, "subject") { request throws(ServiceError) in
            guard target(request["subject"], from: request)?["resourceType"] == "Patient",
                resources("Patient").count == 1
            else {
                throw ServiceError(
                    .invalidValue,
                    "MedicationRequest.subject must refer to the Bundle's one Patient")
            }
            return try self.patient(request["subject"], from: request, "subject")
        }
        return PrescriptionMessage(
            body: body, content: content,
            prescription: try common(requests, "groupIdentifier") { request throws(ServiceError) in
                try prescription(request["groupIdentifier"], "groupIdentifier")
            },
            organisation: try common(requests, "requester") { request throws(ServiceError) in
                try employer(request["requester"], from: request, "requester")
            }, patient: patient)
    }

    private func orderedItem(_ request: JSONValue, isRepeating: Bool) throws(ServiceError)
        -> Prescription.Item
    {
        guard ["order", "original-order", "instance-order"].contains(request["intent"]?.string)
        else {
            throw ServiceError(
                .invalidValue,
                "MedicationRequest.intent must be order, original-order or instance-order")
        }
        guard request["status"] == "active", request["doNotPerform"] != true else {
            throw ServiceError(
                .invalidValue, "MedicationRequest.status must be 'active', without doNotPerform")
        }
        let dosages = request.items("dosageInstruction")
        guard !dosages.isEmpty else { throw PrescriptionMessage.missing("dosageInstruction") }
        guard let quantity = request["dispenseRequest"]?["quantity"] else {
            throw PrescriptionMessage.missing("dispenseRequest.quantity")
        }
        guard let amount = EPSTerms.decimal(quantity["value"]), amount > 0 else {
            throw ServiceError(
                .invalidValue, "dispenseRequest.quantity.value must be a number above 0")
        }
        guard dosages.count < 2 || dosages.allSatisfy({ $0["sequence"] != nil }) else {
            throw ServiceError(
                .missingValue, "Each of several dosageInstructions needs a sequence number")
        }
        let given = request["dispenseRequest"]?["numberOfRepeatsAllowed"]
        let repeats = try repeatCount(
            isRepeating ? given : given ?? 0, "dispenseRequest.numberOfRepeatsAllowed")
        // In repeat prescribing, the number counts the orders that the practice may still send.
        guard repeats == 0 || request["courseOfTherapyType"]?.firstCode != "acute" else {
            throw ServiceError(
                .invalidValue,
                "dispenseRequest.numberOfRepeatsAllowed above 0 needs the course \(Prescription.repeatDispensing)"
            )
        }
        return Prescription.Item(id: try item(request), issues: isRepeating ? repeats + 1 : 1)
    }
}
