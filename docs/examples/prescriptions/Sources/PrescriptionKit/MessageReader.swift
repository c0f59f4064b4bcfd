/// Extracts the fields that the state machine needs from an EPS FHIR message.
struct MessageReader {
    private static let odsCode = "https://fhir.nhs.uk/Id/ods-organization-code"
    private static let nhsNumber = "https://fhir.nhs.uk/Id/nhs-number"
    private static let itemNumber = "https://fhir.nhs.uk/Id/prescription-order-item-number"
    private static let groupExtension =
        "https://fhir.nhs.uk/StructureDefinition/Extension-DM-GroupIdentifier"
    private static let supplies: [String: Prescription.Supply] = [
        "0001": .dispensed, "0002": .notDispensed, "0003": .partial, "0004": .owing,
    ]

    private let body: JSON
    private let root: Element

    init(_ body: JSON) {
        self.body = body
        root = Element(body)
    }

    func read() throws(InvalidMessage) -> Message {
        switch try root["resourceType"].text() {
        case "Bundle": return try bundle()
        case "Parameters": return try release()
        case "Task": return try task()
        case "Claim": return try claim()
        default: throw root["resourceType"].invalid("must be Bundle, Parameters, Task or Claim")
        }
    }

    private func bundle() throws(InvalidMessage) -> Message {
        let header = try resources("MessageHeader", atMost: 1)[0]
        let event = header["eventCoding"]["code"]
        switch try event.text() {
        case "prescription-order": return try prescribing(header, order)
        case "prescription-order-update": return try prescribing(header, cancel)
        case "dispense-notification": return try dispense(header)
        default:
            throw event.invalid(
                "must be prescription-order, prescription-order-update or dispense-notification")
        }
    }

    // MARK: Prescribers' messages

    private func prescribing(
        _ header: Element, _ action: ([Element]) throws(InvalidMessage) -> Message.Action
    ) throws(InvalidMessage) -> Message {
        let requests = try resources("MedicationRequest", atMost: Message.itemsMax)
        guard Set(try requests.map(itemID)).count == requests.count else {
            throw InvalidMessage("two MedicationRequests have the same item number")
        }
        return try Message(
            id: root["identifier"]["value"].id(),
            sender: header["sender"]["identifier"]["value"].code(),
            prescriptionID: common("prescription", requests.map(prescriptionID)),
            patient: common("patient", requests.map(subject)), action: action(requests), body: body)
    }

    private func order(_ requests: [Element]) throws(InvalidMessage) -> Message.Action {
        let entries = try root["entry"].all()
        guard entries.contains(where: { $0["resource"]["resourceType"].equals("Provenance") })
        else { throw InvalidMessage("the order is not signed: it has no Provenance") }
        var (items, nominated) = ([Prescription.Item](), [String?]())
        for request in requests {
            try require(request["status"], "active")
            let medication = try request["medicationCodeableConcept"]["coding"].only()["display"]
            items.append(try Prescription.Item(id: itemID(request), medication: medication.text()))
            let pharmacy = request["dispenseRequest"]["performer"]
            nominated.append(pharmacy.exists ? try pharmacy["identifier"]["value"].code() : nil)
        }
        return .order(items: items, nominated: try common("nominated pharmacy", nominated))
    }

    private func cancel(_ requests: [Element]) throws(InvalidMessage) -> Message.Action {
        for request in requests { try require(request["status"], "cancelled") }
        return .cancel(items: try requests.map(itemID))
    }

    // MARK: Pharmacies' messages

    private func release() throws(InvalidMessage) -> Message {
        let parameters = root["parameter"]
        let group = try parameters.only("name", "group-identifier")
        let owner = try parameters.only("name", "owner")["resource"]
        return try Message(
            id: root["id"].id(), sender: identifier(of: owner, Self.odsCode).code(),
            prescriptionID: group["valueIdentifier"]["value"].code(), patient: nil,
            action: .release, body: body)
    }

    private func dispense(_ header: Element) throws(InvalidMessage) -> Message {
        if let extra = try header["extension"].all().first {
            throw extra.invalid("is not supported: to amend a dispense notification, withdraw it")
        }
        let dispenses = try resources("MedicationDispense", atMost: 4 * Message.itemsMax)
        var (prescriptions, pharmacies) = ([String](), [String]())
        var outcomes: [String: Prescription.Supply] = [:]
        for dispense in dispenses {
            let request = try resolve(dispense["authorizingPrescription"].only(), in: dispense)
            prescriptions.append(try prescriptionID(request))
            pharmacies.append(try employer(dispense["performer"].only()["actor"], in: dispense))
            let code = try dispense["type"]["coding"].only()["code"]
            guard let supply = Self.supplies[try code.text()] else {
                throw code.invalid("must be 0001, 0002, 0003 or 0004")
            }
            // One item may be supplied as several products, each with its own MedicationDispense.
            if let other = outcomes.updateValue(supply, forKey: try itemID(request)),
                other != supply
            {
                throw code.invalid("contradicts another MedicationDispense of the same item")
            }
        }
        return try Message(
            id: root["identifier"]["value"].id(), sender: common("pharmacy", pharmacies),
            prescriptionID: common("prescription", prescriptions),
            patient: common("patient", dispenses.map(subject)), action: .dispense(outcomes),
            body: body)
    }

    private func task() throws(InvalidMessage) -> Message {
        let action: Message.Action
        switch try root["status"].text() {
        case "rejected": action = .return
        case "in-progress":
            try require(root["code"]["coding"].only()["code"], "abort")
            action = .withdraw(dispense: try root["focus"]["identifier"]["value"].id())
        default:
            throw root["status"].invalid("must be rejected (return) or in-progress (withdraw)")
        }
        return try Message(
            id: root["identifier"].only()["value"].id(),
            sender: employer(root["requester"], in: root), prescriptionID: prescriptionID(root),
            patient: root["for"]["identifier"]["value"].nhsNumber(), action: action, body: body)
    }

    private func claim() throws(InvalidMessage) -> Message {
        try require(root["status"], "active")
        let group = try root["prescription"]["extension"].only("url", Self.groupExtension)
        let shortForm = try group["extension"].only("url", "shortForm")
        return try Message(
            id: root["identifier"].only()["value"].id(),
            sender: employer(root["provider"], in: root),
            prescriptionID: shortForm["valueIdentifier"]["value"].code(),
            patient: root["patient"]["identifier"]["value"].nhsNumber(), action: .claim, body: body)
    }

    // MARK: Shared fields

    private func prescriptionID(_ resource: Element) throws(InvalidMessage) -> String {
        try resource["groupIdentifier"]["value"].code()
    }

    private func itemID(_ request: Element) throws(InvalidMessage) -> String {
        try identifier(of: request, Self.itemNumber).id()
    }

    private func subject(_ resource: Element) throws(InvalidMessage) -> String {
        try identifier(behind: resource["subject"], in: resource, Self.nhsNumber).nhsNumber()
    }

    /// The ODS code of the organisation of a referenced PractitionerRole.
    private func employer(_ role: Element, in resource: Element) throws(InvalidMessage) -> String {
        let organisation = try resolve(role, in: resource)["organization"]
        return try identifier(behind: organisation, in: resource, Self.odsCode).code()
    }

    private func identifier(of resource: Element, _ system: String) throws(InvalidMessage)
        -> Element
    {
        try resource["identifier"].only("system", system)["value"]
    }

    /// A Reference either carries an identifier or points to a resource that has one.
    private func identifier(behind reference: Element, in resource: Element, _ system: String)
        throws(InvalidMessage) -> Element
    {
        if reference["identifier"].exists { return reference["identifier"]["value"] }
        return try identifier(of: resolve(reference, in: resource), system)
    }

    /// Follows a Reference to a resource contained in `resource`, or to an entry of the Bundle.
    private func resolve(_ reference: Element, in resource: Element) throws(InvalidMessage)
        -> Element
    {
        let target = try reference["reference"].text()
        let found =
            target.hasPrefix("#")
            ? try resource["contained"].all().filter { $0["id"].equals(String(target.dropFirst())) }
            : try root["entry"].all().filter { $0["fullUrl"].equals(target) }.map { $0["resource"] }
        guard found.count == 1 else {
            throw reference.invalid("must refer to exactly one resource in the message")
        }
        return found[0]
    }

    private func resources(_ type: String, atMost limit: Int) throws(InvalidMessage) -> [Element] {
        let found = try root["entry"].all().map { $0["resource"] }
            .filter { $0["resourceType"].equals(type) }
        guard !found.isEmpty else { throw InvalidMessage("the Bundle has no \(type)") }
        guard found.count <= limit else {
            throw InvalidMessage("the Bundle has \(found.count) \(type)s; the limit is \(limit)")
        }
        return found
    }

    private func common<Value: Hashable>(_ name: String, _ values: [Value]) throws(InvalidMessage)
        -> Value
    {
        guard Set(values).count == 1 else {
            throw InvalidMessage("all items must name the same \(name)")
        }
        return values[0]
    }

    private func require(_ element: Element, _ value: String) throws(InvalidMessage) {
        guard element.equals(value) else { throw element.invalid("must be \(value)") }
    }
}
