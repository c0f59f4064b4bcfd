import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// Decides whether a resource belongs to one patient's record and to no other. Membership of the compartment does not
/// settle that: the performer or author of another patient's resource also has it in their compartment.
struct PatientOwnership {
    /// Where the elements that name a resource's subject are not `subject` and `patient`. Other such types are in a
    /// compartment through one reference only, or list participants of all kinds.
    private static let subjectPaths = [
        "Coverage": [["beneficiary"]], "Group": [["member", "entity"]], "Task": [["for"]],
    ]

    /// The ids of the Patient, and of those that are merged with it.
    let patients: Set<String>
    /// The base's URL under `--fhir-base-url`, and then the former base's.
    let bases: [String]?

    /// Whether each subject of the resource, if it has any, is a literal reference to the patient.
    func isSubject(of resource: JSONObject) -> Bool {
        let paths = Self.subjectPaths[resource["resourceType"]?.string ?? ""]
        return (paths ?? [["subject"], ["patient"]]).allSatisfy { path in
            path.reduce([JSONValue.object(resource)]) { parents, name in
                parents.compactMap { $0[name] }.flatMap { $0.array ?? [$0] }
            }
            .allSatisfy(refersToPatient)
        }
    }

    /// Whether the resource has no other subject, and refers to no other patient.
    func owns(_ filing: Filing) -> Bool {
        isSubject(of: filing.tree) && filing.mentions.ids.isSubset(of: patients)
            && !filing.tree.members.contains { mentionsOtherPatient($0.value) }
    }

    private func refersToPatient(_ element: JSONValue) -> Bool {
        switch (element.string ?? element["reference"]?.string).map(ReferenceTarget.init) {
        case .relative("Patient", let id, _)?: patients.contains(id)
        case .absolute(let root, "Patient", let id, _)?:
            patients.contains(id) && bases?.contains(String(root.dropLast())) == true
        default: false
        }
    }

    /// Finds contained Patients, and references to a Patient that cannot be shown to mean this one.
    private func mentionsOtherPatient(_ json: JSONValue) -> Bool {
        guard let object = json.object else {
            return json.array?.contains(where: mentionsOtherPatient) ?? false
        }
        let type = json["resourceType"]?.string ?? Self.targetType(of: json)
        return type == "Patient" && (json["resourceType"] != nil || !refersToPatient(json))
            || object.members.contains { mentionsOtherPatient($0.value) }
    }

    /// nil if the element is not a Reference, or does not show the type of its target.
    private static func targetType(of element: JSONValue) -> String? {
        guard ["reference", "identifier", "display"].contains(where: { element[$0] != nil }) else {
            return nil
        }
        if let text = element["reference"]?.string, let type = ReferenceTarget(text).type {
            return type
        }
        if let type = element["type"]?.string { return type }
        return element["identifier"]?["system"]?.string == NHSNumber.system ? "Patient" : nil
    }
}
