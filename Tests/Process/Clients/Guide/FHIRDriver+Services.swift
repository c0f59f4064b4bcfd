import Foundation
import SpineFHIR
import SpineSigning

/// The calls of `fhir_client_services_test.py`.
extension FHIRDriver {
    func services(_ call: FHIRJSON, _ agent: EPSAgent) async throws -> FHIRJSON {
        switch call.text("call") {
        case "sign":
            let signer = try PEMSigner(
                keyFile: call.text("key"), certificateFile: call.text("certificate"))
            var body = call["message"]
            if body.isNull {
                body = try EPSMessage.order(call["prescription"].decode(), by: agent).body
            }
            return try await client.eps.sign(EPSMessage(body), with: signer).body
        case "order_warnings":
            var order = try EPSMessage.order(
                call["prescription"].decode(), by: agent, signature: Data([1]))
            if !call["message"].isNull { order.body = call["message"] }
            return texts(try await client.eps.send(order).warnings)
        case "cancel_warnings":
            let ordered: Prescription = try call["prescription"].decode()
            return texts(
                try await client.eps.send(
                    .cancel(ordered.items[0], of: ordered, by: agent, reason: "0001")
                ).warnings)
        case "download":
            let reply = try await client.eps.send(.releaseNominated(to: agent))
            let failed = reply.failed.map {
                FHIRJSON([FHIRJSON($0.id), texts($0.issues.map(\.description))])
            }
            return ["passed": FHIRJSON(reply.prescriptions.map(json)), "failed": FHIRJSON(failed)]
        case "batch":
            return FHIRJSON(try await client.run(batch(call["entries"].elements)).map(describe))
        case "history":
            var found: [FHIRJSON] = []
            for try await page in client.history(
                call["type"].string, id: call["id"].string, query: call["query"].query ?? [:])
            {
                for each in page.versions {
                    found.append([
                        texts([each.method, each.type, each.id, each.version, each.time]),
                        each.resource ?? .null,
                    ])
                }
            }
            return FHIRJSON(found)
        default: return try await exceptions(call)
        }
    }

    private func exceptions(_ call: FHIRJSON) async throws -> FHIRJSON {
        let (eps, id, code) = (client.eps, call.text("id"), call.text("by"))
        let kind = call["kind"].string.map(PrescriptionException.Kind.init)
        switch call.text("call") {
        case "exceptions":
            let list = try await eps.exceptions(
                ExceptionQuery(
                    organisation: call["by"].string, kinds: kind.map { [$0] } ?? [],
                    includesAcknowledged: call["all"] == true, pageSize: 1))
            let entries = list.exceptions.map { each -> FHIRJSON in
                [
                    FHIRJSON(each.prescriptionID), FHIRJSON(each.kind.rawValue),
                    FHIRJSON(each.cause), flag(each.isUrgent), flag(each.isAcknowledged),
                ]
            }
            return list.isComplete ? FHIRJSON(entries) : .null
        case "acknowledge":
            try await eps.acknowledge(kind ?? .stranded, of: id, by: code)
            return .null
        case "free":
            let message = EPSMessage.free(
                id, from: code, reason: "Asked", issue: 1, force: call["force"] == true)
            _ = try await eps.send(message)
            return ["message": message.body, "id": FHIRJSON(message.requestID.uuidString)]
        case "subscribe":
            return FHIRJSON(
                try await eps.subscribeToExceptions(of: [code], endpoint: call.text("endpoint")))
        case "unsubscribe":
            try await eps.unsubscribe(id)
            return .null
        case "event":
            let event = try PrescriptionExceptionEvent(parsing: call["event"].bytes)
            return [FHIRJSON(event.prescriptionID), FHIRJSON(event.kind?.rawValue)]
        default: return try await summaries(call)
        }
    }

    private func summaries(_ call: FHIRJSON) async throws -> FHIRJSON {
        let (scr, number) = (client.scr, call.text("number"))
        switch call.text("call") {
        case "scr_status":
            return try await scr.status(nhsNumber: number).map {
                texts([$0.id, $0.permission.rawValue])
            } ?? .null
        case "scr_read":
            guard let summary = try await scr.read(nhsNumber: number) else { return .null }
            return [
                "id": FHIRJSON(summary.id), "sections": FHIRJSON(summary.sections),
                "warnings": texts(summary.warnings),
            ]
        case "scr_upload":
            let upload = SCRUpload(
                nhsNumber: number, practice: "Y99999",
                sections: [.init(title: "Notes", text: call.text("text"))],
                replacing: call["replacing"].string)
            try await scr.upload(upload)
            return FHIRJSON(upload.id)
        case "scr_permit":
            return texts(
                try await scr.setPermission(call["permission"].decode(), nhsNumber: number))
        case "scr_alert":
            let alert = SCRAlert(
                SCRAlert.Kind(rawValue: call.text("kind")) ?? .access, reason: .emergency,
                message: "Unconscious", nhsNumber: number,
                summaryID: call.text("id"), organisation: "Y99999", userID: "555000000002",
                systemID: "200000000001")
            return texts(try await scr.raise(alert))
        default: return try await pointers(call)
        }
    }

    private func pointers(_ call: FHIRJSON) async throws -> FHIRJSON {
        let nrl = client.nrl(organisation: call.text("by"))
        let role = NRLClient.Role(rawValue: call.text("role")) ?? .consumer
        func list(_ name: String) -> [String] { call[name].elements.compactMap(\.string) }
        switch call.text("call") {
        case "nrl_create":
            let pointer = NRLPointer(
                nhsNumber: call.text("number"), custodian: call.text("by"),
                type: .init(call.text("type"), "A plan"),
                category: .init("734163000", "Care plan"), setting: .init("788002001", "A service"),
                url: "https://example.org/contact", contentType: "text/html",
                isContactDetails: true, isDynamic: true)
            return FHIRJSON(try await nrl.create(pointer, superseding: list("superseding")).id)
        case "nrl_read":
            return try await nrl.read(id: call.text("id"), role: role, as: FHIRJSON.self).resource
        case "nrl_search":
            let found = try await nrl.search(
                nhsNumber: call.text("number"), types: list("types"),
                custodians: list("custodians"), role: role)
            return FHIRJSON(found.pointers.map { $0["id"] })
        case "nrl_update": return FHIRJSON(try await nrl.update(call["resource"]).id)
        case "nrl_delete":
            try await nrl.delete(id: call.text("id"))
            return .null
        default: throw FHIRError(.invalidArgument, "the driver has no such call")
        }
    }

    private func batch(_ entries: [FHIRJSON]) throws -> FHIRBatch {
        var batch = FHIRBatch()
        for entry in entries {
            let (type, id, version) = (
                entry.text("type"), entry.text("id"), entry["version"].string
            )
            switch entry.text("call") {
            case "read": try batch.read(type, id: id)
            case "create": try batch.create(entry["resource"], ifNoneExist: entry["criteria"].query)
            case "update": try batch.update(entry["resource"], ifVersion: version ?? "")
            case "patch": try batch.patch(type, id: id, entry.patch, ifVersion: version)
            default: try batch.delete(type, id: id, ifVersion: version)
            }
        }
        return batch
    }

    private func describe(_ result: Result<FHIRBatchEntry, FHIRError>) -> FHIRJSON {
        switch result {
        case .failure(let error): "\(error.code)"
        case .success(let entry):
            [
                "resource": entry.resource, "created": flag(entry.wasCreated),
                "inferred": flag(entry.isInferred), "warnings": texts(entry.warnings),
            ]
        }
    }

    func texts(_ list: [String]) -> FHIRJSON { FHIRJSON(list.map { FHIRJSON($0) }) }
}
