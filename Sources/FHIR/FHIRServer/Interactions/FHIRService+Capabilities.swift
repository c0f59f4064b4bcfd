import FHIRCore
import FHIRDatabase
import FHIRSchema
import FHIRSearch
import FHIRTerminology
import JSON

extension FHIRService {
    /// When this statement's contents last changed.
    private static let statementDate = "2027-01-10"

    /// Anybody may read it, so it leaves out the stored code systems.
    private func terminologyCapabilities(_ request: FHIRRequest) throws(FHIRFailure)
        -> JSONValue
    {
        let head = JSONObject([
            "resourceType": "TerminologyCapabilities", "status": "active",
            "date": .string(Self.statementDate), "kind": "instance",
            "implementation": [
                "description": "GET CodeSystem lists the code systems that were added to R4's own",
                "url": .string(request.base),
            ],
        ])
        let source = InMemoryDefinitions(release: db.settings.releases?.latest)
        let rest: JSONValue
        do { rest = try Terminology(source: source).capabilities() } catch {
            throw FHIRFailure(wrapping: error)
        }
        return .object(JSONObject(head.members + (rest.object?.members ?? [])))
    }

    /// FHIR R4 "RESTful API", capabilities. It is generated from the parameters and operations that the server uses.
    func capabilities(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        if request.query.contains(QueryItem(name: "mode", value: "terminology")) {
            return FHIRAnswer(status: 200, body: try terminologyCapabilities(request))
        }
        // Clients ask for it before anything else, so it is served without a quorum, and even without the store.
        let stored = try? await db.withAuditedView(linearizable: false) {
            (unindexed: try $0.unindexedParameters(), custom: try $0.customParameters())
        }
        let rules: BaseRules? = try? await db.withAuditedView(linearizable: false) {
            try $0.rules()
        }
        let custom: [Parameter] = stored?.custom ?? []
        let general = Parameter.general.map { code, kind -> JSONValue in
            ["name": .string(code), "type": .string(kind.rawValue)]
        }
        var security = JSONObject(["cors": .bool(settings.cors.isEnabled)])
        smart?.describe(in: &security)
        let rest: JSONValue = [
            "mode": "server",
            "documentation": .string(
                "Reads and searches are linearizable, and conditional interactions are atomic. Validation: \(settings.validation)."
            ),
            "security": .object(security),
            "resource": .array(
                ResourceType.all.map { type in
                    resource(
                        type, general, custom.filter { $0.type == type },
                        without: stored?.unindexed, rules
                    )
                }),
            "interaction": Self.codes(["transaction", "batch", "search-system", "history-system"]),
            "searchParam": .array(general + [["name": "_type", "type": "token"]]),
            "operation": Self.operations { $0.levels.contains(.system) },
            "compartment": .array(Schema.r4.compartments.map { .string($0.url) }),
        ]
        let statement: JSONValue = [
            "resourceType": "CapabilityStatement",
            "contained": .array(ViewOperation.all.map(\.definition)), "status": "active",
            "date": .string(Self.statementDate), "kind": "instance",
            "instantiates": [
                .string(ChangeTopic.guide + "CapabilityStatement/backport-subscription-server-r4")
            ],
            "software": [
                "name": "spine-record-store", "version": .string(settings.softwareVersion),
            ],
            "implementation": [
                "description": "FHIR R4 over a replicated record store",
                "url": .string(request.base),
            ],
            "fhirVersion": "4.0.1",
            "format": ["application/fhir+json", "json", "application/fhir+xml", "xml"],
            "patchFormat": [
                "application/json-patch+json", "application/fhir+json", "application/fhir+xml",
            ], "rest": [rest],
        ]
        return FHIRAnswer(
            status: 200,
            body: try ResultShape(request.query, types: ["CapabilityStatement"]).apply(
                to: statement))
    }

    private static func codes(_ codes: [String]) -> JSONValue {
        .array(codes.map { ["code": .string($0)] })
    }

    private static func operations(where isListed: (FHIROperation) -> Bool) -> JSONValue {
        .array(
            FHIROperation.all.filter(isListed).map { listed in
                ViewOperation.all.first { $0.code == listed.name }?.entry
                    ?? ["name": .string(listed.name), "definition": .string(listed.definition)]
            })
    }

    private static let reverseIncludes: [String: [Parameter]] = {
        var byTarget: [String: [Parameter]] = [:]
        for parameter in ResourceType.all.flatMap(Parameter.standard(of:))
        where parameter.kind == .reference {
            // Parameters that can refer to anything would be repeated for every type.
            guard parameter.targets.count < ResourceType.all.count / 2 else { continue }
            for target in parameter.targets {
                byTarget[target, default: []].append(parameter)
            }
        }
        return byTarget
    }()

    private func resource(
        _ type: String, _ general: [JSONValue], _ custom: [Parameter],
        without unindexed: UnindexedParameters?, _ rules: BaseRules?
    )
        -> JSONValue
    {
        let parameters = Parameter.standard(of: type) + custom
        func isIndexed(_ parameter: Parameter) -> Bool { unindexed?.contains(parameter) != true }
        let reverse: [JSONValue] = (Self.reverseIncludes[type] ?? []).filter(isIndexed).map {
            .string("\($0.type):\($0.code)")
        }
        let listed = parameters.filter(isIndexed).map { parameter -> JSONValue in
            var entry = JSONObject(["name": .string(parameter.code)])
            if !parameter.url.isEmpty { entry["definition"] = .string(parameter.url) }
            entry["type"] = .string(parameter.kind.rawValue)
            return .object(entry)
        }
        let described: JSONValue = [
            "type": .string(type),
            "interaction": Self.codes([
                "read", "vread", "update", "patch", "delete", "history-instance", "history-type",
                "create", "search-type",
            ]),
            "versioning": "versioned-update", "readHistory": true, "updateCreate": true,
            "conditionalCreate": true,
            "conditionalRead": "full-support", "conditionalUpdate": true,
            "conditionalDelete": "single",
            "referencePolicy": settings.checksReferences
                ? ["literal", "logical", "enforced"] : ["literal", "logical"],
            "searchInclude": .array(
                ["*"]
                    + parameters.filter { $0.kind == .reference }.map {
                        .string("\(type):\($0.code)")
                    }),
            "searchRevInclude": .array(["*"] + reverse),
            "searchParam": .array(general + listed),
            "operation": Self.operations {
                $0.levels != [.system] && $0.types?.contains(type) != false
            },
        ]
        var extended: JSONObject = described.object ?? JSONObject()
        let required: [JSONValue] = (rules?.profiles(of: type) ?? []).map(JSONValue.string)
        // R4's `profile` has room for one.
        extended["profile"] = required.first
        extended["supportedProfile"] = required.isEmpty ? nil : .array(required)
        if rules?.isOwned(type) == true {
            extended["documentation"] =
                "Only the organisation that created a resource can change or delete it."
        }
        guard type == "Subscription" else { return .object(extended) }
        let definitions: String = ChangeTopic.guide + "StructureDefinition/"
        let topic: JSONValue = [
            "url": .string(definitions + "capabilitystatement-subscriptiontopic-canonical"),
            "valueCanonical": .string(ChangeTopic.url),
        ]
        extended["extension"] = [topic]
        extended["supportedProfile"] = .array(
            required + [.string(definitions + "backport-subscription")])
        return .object(extended)
    }
}
