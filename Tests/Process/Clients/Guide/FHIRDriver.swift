import Foundation
import SpineFHIR

/// Lets `fhir_client_test.py` call SpineFHIR. Each line of input is a call in JSON, and each line of output its result or
/// its error. The first call is `connect`.
struct FHIRDriver {
    let client: FHIRClient
    var pages: FHIRPages<FHIRJSON>.AsyncIterator?

    static func main() async {
        var driver: FHIRDriver?
        while let line = readLine() {
            var output: FHIRJSON
            do {
                let call = try FHIRJSON(parsing: line.utf8)
                if call["call"] == "connect" { driver = FHIRDriver(client: try connect(call)) }
                output = ["result": try await driver?.run(call) ?? .null]
            } catch let error as FHIRError {
                output = [
                    "error": "\(error.code)", "message": "\(error)",
                    "status": error.status.map { FHIRJSON($0) } ?? .null,
                    "serviceCode": FHIRJSON(error.serviceCode),
                    "expressions": FHIRJSON(
                        error.issues.flatMap(\.expressions).map { FHIRJSON($0) }),
                ]
            } catch {
                output = ["error": "other", "message": "\(error)"]
            }
            FileHandle.standardOutput.write(Data(output.bytes + [0x0A]))
        }
    }

    private static func connect(_ call: FHIRJSON) throws -> FHIRClient {
        var settings = FHIRClient.Settings()
        if let seconds = call["timeout"].int { settings.timeout = .seconds(seconds) }
        settings.security = call["ca"].string.map {
            .init(authorities: $0, certificate: call["cert"].string, key: call["key"].string)
        }
        if let file = call["credentials"].string {
            settings.authentication = .login(try .init(file: file), at: try call["login"].decode())
        } else if let file = call["token_file"].string {
            settings.authentication = .tokenFile(file)
        } else if let token = call["token"].string {
            settings.authentication = .token(token)
        }
        return try FHIRClient(endpoints: call["urls"].decode(), settings: settings)
    }

    private mutating func run(_ call: FHIRJSON) async throws -> FHIRJSON {
        let (type, id, version) = (call.text("type"), call.text("id"), call["version"].string)
        switch call.text("call") {
        case "connect": return .null
        case "close":
            await client.close()
            return .null
        case "read": return json(try await client.read(type, id: id, version: version))
        case "create":
            return json(
                try await client.create(call["resource"], ifNoneExist: call["criteria"].query))
        case "update":
            return json(try await client.update(call["resource"], ifVersion: version ?? ""))
        case "put": return json(try await client.put(call["resource"]))
        case "patch":
            return json(try await client.patch(type, id: id, call.patch, ifVersion: version))
        case "delete":
            try await client.delete(type, id: id, ifVersion: version)
            return .null
        case "commit":
            let committed = try await client.commit(transaction(call["writes"].elements))
            return [
                "resources": FHIRJSON(committed.resources), "inferred": flag(committed.isInferred),
            ]
        case "matches":
            var found: [FHIRJSON] = []
            for try await match in client.search(type, call["query"].query ?? [:]).matches {
                found.append(match)
            }
            return FHIRJSON(found)
        case "search":
            pages = client.search(type, call["query"].query ?? [:]).makeAsyncIterator()
            return .null
        case "next":
            guard let page = try await pages?.next() else { return .null }
            return ["matches": FHIRJSON(page.matches), "included": FHIRJSON(page.included)]
        case "pds_read": return json(try await client.pds.read(nhsNumber: id))
        case "pds_search":
            var query = PDSQuery(family: call.text("family"), birthDate: call.text("born"))
            (query.email, query.resultsMax) = (call["email"].string, call["most"].int)
            return FHIRJSON(try await client.pds.search(query).map { FHIRJSON($0.nhsNumber) })
        case "pds_update":
            return json(
                try await client.pds.update(nhsNumber: id, call.patch, ifVersion: version ?? ""))
        default: return try await prescriptions(call)
        }
    }

    private func transaction(_ writes: [FHIRJSON]) throws -> FHIRTransaction {
        var transaction = FHIRTransaction()
        for write in writes {
            let (type, id, version) = (
                write.text("type"), write.text("id"), write["version"].string
            )
            switch write.text("call") {
            case "create":
                try transaction.create(write["resource"], ifNoneExist: write["criteria"].query)
            case "update": try transaction.update(write["resource"], ifVersion: version ?? "")
            case "put": try transaction.put(write["resource"])
            case "patch": try transaction.patch(type, id: id, write.patch, ifVersion: version)
            default: try transaction.delete(type, id: id, ifVersion: version)
            }
        }
        return transaction
    }

    private func prescriptions(_ call: FHIRJSON) async throws -> FHIRJSON {
        let (eps, id, replaced) = (client.eps, call.text("id"), call["replacing"].string)
        let agent = EPSAgent(
            odsCode: call.text("by"), name: "Test", userID: "555000000002",
            roleProfileID: "555000000001", phone: "01134960000", address: ["1 Test Street"],
            postcode: "LS1 1AA")
        func send(_ message: EPSMessage<EPSReceipt>) async throws -> FHIRJSON {
            FHIRJSON(try await eps.send(message).messageID)
        }
        func held() throws -> ReleasedPrescription {
            try ReleasedPrescription(call["held"]["message"])
        }
        switch call.text("call") {
        case "new_id": return FHIRJSON(try Prescription.newID(prescriber: agent.odsCode))
        case "order":
            return try await send(
                .order(call["prescription"].decode(), by: agent, signature: Data([1])))
        case "cancel":
            let prescription: Prescription = try call["prescription"].decode()
            let item = prescription.items[call["item"].int ?? 0]
            let reply = try await eps.send(
                .cancel(item, of: prescription, by: agent, reason: "0001"))
            return [FHIRJSON(reply.code), flag(reply.isCancelled), flag(reply.isPending)]
        case "release":
            let reply = try await eps.send(
                id.isEmpty ? .releaseNominated(to: agent) : .release(id, by: agent))
            return FHIRJSON(reply.prescriptions.map(json))
        case "give_back": return try await send(.giveBack(held(), by: agent, reason: "0001"))
        case "dispense":
            let partial: [String: FHIRDecimal]? = try call["partial"].decode()
            let outcomes = (partial ?? [:]).mapValues(DispenseOutcome.partial)
            return try await send(
                .dispense(held(), by: agent, outcomes: outcomes, replacing: replaced))
        case "withdraw": return try await send(.withdraw(id, of: held(), by: agent, reason: "QU"))
        case "claim":
            return try await send(.claim(held(), by: agent, exemption: "0001", replacing: replaced))
        case "send":
            let requestID = UUID(uuidString: id) ?? UUID()
            return try await eps.send(EPSMessage(call["message"], requestID: requestID))
        case "track": return json(try await eps.track(id, issue: call["issue"].int))
        case "issues": return FHIRJSON(try await eps.issues(of: id).prescriptions.map(json))
        case "prescriptions":
            return FHIRJSON(try await eps.prescriptions(nhsNumber: id).prescriptions.map(json))
        default: return try await services(call, agent)
        }
    }

    func flag(_ value: Bool) -> FHIRJSON { FHIRJSON(booleanLiteral: value) }

    private func json(_ read: FHIRVersioned<FHIRJSON>) -> FHIRJSON {
        ["resource": read.resource, "version": FHIRJSON(read.version)]
    }

    private func json(_ written: FHIRWritten) -> FHIRJSON {
        [
            "resource": written.resource, "id": FHIRJSON(written.id),
            "version": FHIRJSON(written.version), "created": flag(written.wasCreated),
            "inferred": flag(written.isInferred), "warnings": texts(written.warnings),
        ]
    }

    func json(_ held: ReleasedPrescription) -> FHIRJSON {
        let items = held.items.map { item -> FHIRJSON in
            [FHIRJSON(item.id), FHIRJSON(item.quantity?.description), flag(item.isCancelled)]
        }
        return [
            "id": FHIRJSON(held.id), "issue": FHIRJSON(held.issue), "items": FHIRJSON(items),
            "message": held.message, "warnings": texts(held.warnings),
        ]
    }

    private func json(_ tracked: TrackedPrescription) -> FHIRJSON {
        [
            "id": FHIRJSON(tracked.id), "issue": FHIRJSON(tracked.issue),
            "status": "\(tracked.status)", "pending": flag(tracked.hasPendingCancellation),
        ]
    }
}

extension FHIRJSON {
    func text(_ name: String) -> String { self[name].string ?? "" }

    /// From an object whose values are a text, a list of alternatives, or a `system` and a `code`.
    var query: FHIRQuery? {
        guard !isNull else { return nil }
        return names.reduce(FHIRQuery()) { query, name in
            let value = self[name]
            if let text = value.string { return query.and(name, text) }
            if let system = value["system"].string {
                return query.and(name, system: system, code: value.text("code"))
            }
            return query.and(name, anyOf: value.elements.compactMap(\.string))
        }
    }

    var patch: [FHIRPatchOperation] {
        self["patch"].elements.map { operation in
            let (path, value) = (operation.text("path"), operation["value"])
            return switch operation.text("op") {
            case "add": .add(path, value)
            case "replace": .replace(path, value)
            case "test": .test(path, value)
            default: .remove(path)
            }
        }
    }
}
