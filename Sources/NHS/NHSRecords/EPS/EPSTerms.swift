import FHIRCore
import FHIRValidation
import JSON

/// The URLs that EPS's messages use, and the small elements that are made of them.
enum EPSTerms {
    static let orderNumber = "https://fhir.nhs.uk/Id/prescription-order-number"
    static let itemNumber = "https://fhir.nhs.uk/Id/prescription-order-item-number"
    static let ods = PatientShapes.odsSystem
    static let uuid = "https://tools.ietf.org/html/rfc4122"
    static let ukCoreRepeats =
        "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-MedicationRepeatInformation"

    static func url(_ name: String) -> String {
        "https://fhir.nhs.uk/StructureDefinition/Extension-" + name
    }

    /// A dictionary literal would allocate its members twice.
    static func object(_ name: String, _ value: JSONValue) -> JSONValue {
        .object(JSONObject([JSONObject.Member(name, value)]))
    }

    static func object(_ first: String, _ one: JSONValue, _ second: String, _ other: JSONValue)
        -> JSONValue
    {
        .object(JSONObject([JSONObject.Member(first, one), JSONObject.Member(second, other)]))
    }

    static func identifier(_ system: String, _ value: String) -> JSONValue {
        object("system", .string(system), "value", .string(value))
    }

    static func organisation(_ code: String) -> JSONValue {
        object("identifier", identifier(ods, code))
    }

    static func coding(_ system: String, _ code: String, _ display: String? = nil) -> JSONValue {
        let coding: JSONValue = [
            "system": .string("https://fhir.nhs.uk/CodeSystem/" + system), "code": .string(code),
        ]
        return coding.with("display", display.map(JSONValue.string))
    }

    static func coding(_ status: LifeCycle.Status) -> JSONValue { statusCodings[status] ?? .null }
    static func coding(_ status: LifeCycle.ItemStatus) -> JSONValue { itemCodings[status] ?? .null }

    private static let statusCodings: [LifeCycle.Status: JSONValue] = LifeCycle.Status.allCases
        .reduce(into: [:]) {
            $0[$1] = coding("EPS-task-business-status", $1.rawValue, $1.display)
        }
    private static let itemCodings: [LifeCycle.ItemStatus: JSONValue] = LifeCycle.ItemStatus
        .allCases.reduce(into: [:]) {
            $0[$1] = coding("medicationdispense-type", $1.rawValue, $1.display)
        }

    /// A simple extension.
    static func part(_ url: String, _ member: String, _ value: JSONValue) -> JSONValue {
        object("url", .string(url), member, value)
    }

    static func part(_ url: String, _ parts: [JSONValue]) -> JSONValue {
        part(url, "extension", .array(parts))
    }

    static func repeats(allowed: Int, issued: Int) -> JSONValue {
        part(
            url("EPS-RepeatInformation"),
            [
                part("numberOfRepeatsIssued", "valueInteger", number(issued)),
                part("numberOfRepeatsAllowed", "valueInteger", number(allowed)),
            ])
    }

    static func number(_ value: Int) -> JSONValue { .number(String(value)) }

    static func instant(_ milliseconds: Int64) -> JSONValue {
        .string(Moment.instant(microseconds: UInt64(clamping: milliseconds) * 1_000))
    }

    static func integer(_ value: JSONValue?) -> Int? {
        if case .number(let digits)? = value { Int(digits) } else { nil }
    }

    static func decimal(_ value: JSONValue?) -> Double? {
        if case .number(let digits)? = value { Double(digits) } else { nil }
    }

    /// The value of an element's identifier in a system. The element has one identifier or a list.
    static func value(_ system: String, of element: JSONValue?) -> String? {
        guard let given = element?["identifier"] else { return nil }
        func isInSystem(_ identifier: JSONValue) -> Bool { identifier["system"]?.string == system }
        guard let list = given.array else {
            return isInSystem(given) ? given["value"]?.string : nil
        }
        return list.first(where: isInSystem)?["value"]?.string
    }
}
