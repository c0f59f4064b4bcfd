import JSON
import NHSRecords

extension PrescriptionsAPI {
    var openAPI: JSONValue {
        APIDescription(
            title: "Electronic Prescription Service, \(side) API", manual: "docs/reference/eps.md",
            errors: [400: [.missingValue, .invalidValue, .notWellFormed, .failureToProcess]],
            invalid: .invalidMessage,
            operations: operations
        ).document(of: self)
    }

    var capabilities: JSONValue? {
        let definitions: [String: String] = [
            "$prepare": "https://fhir.nhs.uk/OperationDefinition/MessageHeader-prepare-message",
            "$process-message":
                "http://hl7.org/fhir/OperationDefinition/MessageHeader-process-message",
            "$validate": "http://hl7.org/fhir/OperationDefinition/Resource-validate",
        ]
        var (resources, operations): ([JSONValue], [JSONValue]) = ([], [])
        let free: JSONValue = ["name": "free", "definition": "urn:spine:eps:free"]
        for path in routes.map(\.path) {
            if let url = definitions[path] {
                operations.append([
                    "name": .string(String(path.dropFirst())), "definition": .string(url),
                ])
            } else if path == "Task/$free" {
                if side == .prescribing { resources.append(["type": "Task", "operation": [free]]) }
            } else if path != "Task/$release" {
                let release: JSONValue = ["name": "release", "definition": "urn:spine:eps:release"]
                let own: JSONValue = side == .combined ? [release, free] : [release]
                let resource: JSONValue = [
                    "type": .string(path), "interaction": [["code": "create"]],
                ]
                resources.append(resource.with("operation", path == "Task" ? own : nil))
            }
        }
        let events: [String] =
            (side == .dispensing ? [] : ["prescription-order", "prescription-order-update"])
            + (side == .prescribing ? [] : ["dispense-notification"])
        let messages: [JSONValue] = events.map {
            [
                "mode": "receiver",
                "definition": .string("https://fhir.nhs.uk/MessageDefinition/" + $0),
            ]
        }
        // The packages that messages are validated against.
        let guide: JSONValue = [
            ["url": "name", "valueString": "hl7.fhir.r4.core"],
            ["url": "version", "valueString": "4.0.1"],
        ]
        let packages: JSONValue = [
            "url": "https://fhir.nhs.uk/StructureDefinition/Extension-NHSDigital-APIDefinition",
            "extension": [["url": "implementationGuide", "extension": guide]],
        ]
        let rest: JSONValue = ["mode": "server", "operation": .array(operations)]
        return [
            "resourceType": "CapabilityStatement", "extension": [packages], "name": "EPS",
            "status": "active",
            "date": "2027-01-01", "kind": "instance", "fhirVersion": "4.0.1",
            "format": [.string(contentType)],
            "rest": [rest.with("resource", items: resources)],
            "messaging": [["supportedMessage": .array(messages)]],
        ]
    }

    private var operations: [APIDescription.Operation] {
        let faults: APIDescription.Errors = [400: [.tooFewValues, .tooManyValues]]
        let validate = APIDescription.Operation(
            id: "validate", route: "POST /$validate",
            summary: "Check any EPS message without storing it",
            scopes: side.roles.map { "spine/eps.\($0):ODS" },
            parameters: [
                .header(
                    "X-Show-Validation-Warnings",
                    "With true, warnings are listed and give status 400")
            ],
            body: .object(["resourceType": .code(["Bundle", "Parameters", "Task", "Claim"])]),
            responses: [.init(200, "It is valid", .outcome)], errors: faults)
        let prepare = APIDescription.Operation(
            id: "prepare", route: "POST /$prepare",
            summary: "Get what the prescriber signs, for an order without its Provenance",
            scopes: Self.prescribing.scopes, parameters: [.confirmation],
            body: PrescriptionSchemas.prescribing,
            responses: [.init(200, "Nothing is stored", PrescriptionSchemas.prepared)],
            errors: [400: [.tooFewValues, .tooManyValues, .prescriptionExpired]])
        let free = APIDescription.Operation(
            id: "free", route: "POST /Task/$free",
            summary: "Take an issue from a pharmacy that has closed",
            scopes: Self.prescribing.scopes + ["system/Patient.u"], body: PrescriptionSchemas.free,
            responses: [.init(200, "It is freed. The warnings say what to do next", .outcome)],
            errors: [400: [.prescriptionNotFound, .invalidStateTransition]])
        var (message, others) = (Self.prescribing, Self.dispensing)
        switch side {
        case .prescribing: return [prepare, message, free, validate]
        case .dispensing: return others + [validate]
        case .combined:
            for dispense in others where dispense.route == message.route {
                message.summary += ". Or: " + dispense.summary
                message.scopes += dispense.scopes
                message.body = .anyOf([message.body, dispense.body].compactMap(\.self))
                message.errors.merge(dispense.errors, uniquingKeysWith: +)
            }
            others.removeAll { $0.route == message.route }
            return [prepare, message] + others + [free, validate]
        }
    }

    private static var prescribing: APIDescription.Operation {
        let cancellation = PrescriptionSchemas.cancellation
        let codes: [ServiceError.Code] = [
            .duplicatePrescriptionID, .missingSignature, .tooFewValues, .tooManyValues,
            .cancellationNotFound, .cancellationInvalid, .prescriptionExpired, .patientDeceased,
            .invalidated,
        ]
        return .init(
            id: "prescribe", route: "POST /$process-message",
            summary: "Order a prescription, or cancel one of its items",
            scopes: ["spine/eps.prescriber:ODS"], parameters: [.confirmation],
            body: PrescriptionSchemas.prescribing,
            responses: [
                .init(200, "The order is stored", .outcome),
                .init(200, "The item is cancelled", cancellation),
                .init(400, "The item is not cancelled, or only marked for that", cancellation),
            ], errors: [400: codes])
    }

    private static var dispensing: [APIDescription.Operation] {
        let scopes = ["spine/eps.dispenser:ODS"]
        let done = [APIDescription.Response(200, "The message is applied", .outcome)]
        let state: [ServiceError.Code] = [
            .prescriptionNotFound, .withAnotherDispenser, .invalidStateTransition,
            .prescriptionExpired,
        ]
        let items: [ServiceError.Code] = [.itemNotFound, .amendMismatch, .repeatCountMismatch]
        return [
            .init(
                id: "release", route: "POST /Task/$release",
                summary:
                    "Download a prescription by ID, or up to \(NominatedDownload.prescriptionsMax) nominated ones",
                scopes: scopes, body: PrescriptionSchemas.release,
                responses: [
                    .init(
                        200,
                        "The prescriptions. A restricted patient's are redacted without spine/restricted",
                        PrescriptionSchemas.released)
                ],
                errors: [
                    400: state + [
                        .notFound, .prescriptionCancelled, .prescriptionDispensed, .patientDeceased,
                        .invalidated,
                    ],
                    409: [.versionMismatch],
                ]),
            .init(
                id: "dispense", route: "POST /$process-message",
                summary: "Report what was dispensed, or amend the latest report", scopes: scopes,
                body: PrescriptionSchemas.notification, responses: done,
                errors: [
                    400: state + items + [.invalidLineTransition, .tooFewValues, .tooManyValues]
                ]),
            .init(
                id: "returnOrWithdraw", route: "POST /Task",
                summary: "Return a prescription, or withdraw the latest dispense notification",
                scopes: scopes, body: PrescriptionSchemas.task, responses: done,
                errors: [400: state + [.amendMismatch, .maxRepeatMismatch]]),
            .init(
                id: "claim", route: "POST /Claim", summary: "Claim, or amend the latest claim",
                scopes: scopes, body: PrescriptionSchemas.claim, responses: done,
                errors: [400: state + items + [.claimPeriod]]),
        ]
    }
}
