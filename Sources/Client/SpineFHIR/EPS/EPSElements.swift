import Foundation

/// Elements that several of EPS's messages have.
enum EPSElements {
    static let snomed = "http://snomed.info/sct"
    private static let nhs = "https://fhir.nhs.uk/"

    static func extensionURL(_ name: String) -> String {
        "\(nhs)StructureDefinition/Extension-\(name)"
    }

    static func codeSystem(_ name: String) -> String { "\(nhs)CodeSystem/\(name)" }

    static func identifier(_ system: String, _ value: String) -> FHIRJSON {
        ["system": "\(nhs)Id/\(system)", "value": FHIRJSON(value)]
    }

    static func uuid(_ value: String = UUID.newText()) -> FHIRJSON {
        ["system": "https://tools.ietf.org/html/rfc4122", "value": FHIRJSON(value)]
    }

    static func organisation(_ odsCode: String) -> FHIRJSON {
        ["identifier": identifier("ods-organization-code", odsCode)]
    }

    static func patient(_ nhsNumber: String) -> FHIRJSON {
        ["identifier": identifier("nhs-number", nhsNumber)]
    }

    static func group(_ prescriptionID: String) -> FHIRJSON {
        identifier("prescription-order-number", prescriptionID)
    }

    static func reference(_ url: String) -> FHIRJSON { ["reference": FHIRJSON(url)] }

    static func coding(_ system: String, _ code: String, _ display: String? = nil) -> FHIRJSON {
        ["system": FHIRJSON(system), "code": FHIRJSON(code), "display": FHIRJSON(display)]
    }

    static func concept(_ system: String, _ code: String, _ display: String? = nil) -> FHIRJSON {
        ["coding": [coding(system, code, display)]]
    }

    /// FHIR has no empty arrays.
    static func list(_ elements: [FHIRJSON]) -> FHIRJSON {
        elements.isEmpty ? .null : FHIRJSON(elements)
    }

    static func now() -> FHIRJSON { FHIRJSON(Date().formatted(.iso8601)) }

    /// The `extension` of an amendment.
    static func replacement(of messageID: String?) -> FHIRJSON {
        guard let messageID else { return .null }
        return [
            ["url": FHIRJSON(extensionURL("replacementOf")), "valueIdentifier": uuid(messageID)]
        ]
    }

    static func message(
        _ event: String, from sender: EPSAgent, replacing messageID: String? = nil,
        _ resources: [(url: String, resource: FHIRJSON)]
    ) -> FHIRJSON {
        let header: FHIRJSON = [
            "resourceType": "MessageHeader", "extension": replacement(of: messageID),
            "eventCoding": coding(codeSystem("message-event"), event),
            "sender": organisation(sender.odsCode),
            "source": ["endpoint": "urn:nhs-uk:addressing:ods:\(URLText.escaped(sender.odsCode))"],
        ]
        let entries = ([(UUID.newURN(), header)] + resources).map { url, resource -> FHIRJSON in
            ["fullUrl": FHIRJSON(url), "resource": resource]
        }
        return [
            "resourceType": "Bundle", "identifier": uuid(), "type": "message",
            "entry": FHIRJSON(entries),
        ]
    }
}

extension FHIRJSON {
    var messageID: String? {
        self["identifier"]["value"].string ?? self["identifier"][0]["value"].string
    }

    func nhsExtension(_ name: String) -> FHIRJSON { self.extension(EPSElements.extensionURL(name)) }

    /// A message Bundle has no place for an OperationOutcome, so the server tags it.
    var taggedWarnings: [String] {
        self["meta"]["tag"].elements.filter { $0["system"].string?.hasPrefix("urn:spine:") == true }
            .compactMap { $0["display"].string }
    }

    var isMarkedForCancellation: Bool {
        nhsExtension("PendingCancellation")["extension"].elements.contains {
            $0["valueBoolean"] == true
        }
    }

    /// EPS's examples have both types.
    var count: Int? { self["valueInteger"].int ?? self["valueUnsignedInt"].int }
}

/// Who sends a message: a person, in a role, at a practice or pharmacy.
public struct EPSAgent: Sendable, Codable, Hashable {
    /// The organisation's ODS code, which the caller's scope or role must name.
    public var odsCode: String
    /// The organisation's name.
    public var name: String
    /// The person's SDS user ID.
    public var userID: String
    /// The SDS role profile ID.
    public var roleProfileID: String
    /// The organisation's telephone number.
    public var phone: String?
    /// The lines of the organisation's address.
    public var address: [String]
    /// The organisation's postcode.
    public var postcode: String?

    /// Others see the contact details, for example when this pharmacy holds a prescription that they ask for.
    public init(
        odsCode: String, name: String, userID: String, roleProfileID: String, phone: String? = nil,
        address: [String] = [], postcode: String? = nil
    ) {
        (self.odsCode, self.name, self.userID) = (odsCode, name, userID)
        (self.roleProfileID, self.phone) = (roleProfileID, phone)
        (self.address, self.postcode) = (address, postcode)
    }

    var organisation: FHIRJSON {
        let telecom: FHIRJSON = [["system": "phone", "use": "work", "value": FHIRJSON(phone)]]
        let place: FHIRJSON = [
            "use": "work", "line": EPSElements.list(address.map { FHIRJSON($0) }),
            "postalCode": FHIRJSON(postcode),
        ]
        return [
            "resourceType": "Organization", "id": "organisation", "name": FHIRJSON(name),
            "identifier": [EPSElements.identifier("ods-organization-code", odsCode)],
            "telecom": phone == nil ? .null : telecom,
            "address": address.isEmpty && postcode == nil ? .null : [place],
        ]
    }

    func role(at organisationURL: String?) -> FHIRJSON {
        [
            "resourceType": "PractitionerRole", "id": "role",
            "identifier": [EPSElements.identifier("sds-role-profile-id", roleProfileID)],
            "practitioner": ["identifier": EPSElements.identifier("sds-user-id", userID)],
            "organization": organisationURL.map(EPSElements.reference) ?? .null,
        ]
    }

    /// The `contained` of a Task or a Claim, which refers to `#role`.
    var contained: FHIRJSON { [role(at: "#organisation"), organisation] }
}
