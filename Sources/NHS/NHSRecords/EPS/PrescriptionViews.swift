/// ViewDefinitions over the Tasks of `Prescription.task`. They have no patient's identifier.
package enum PrescriptionViews {
    /// - Parameter withPseudonyms: adds the column `patient`.
    package static func all(withPseudonyms: Bool) -> [String: String] {
        let patient: String =
            #"{"name": "patient", "type": "string", "path": "for.getPseudonym()"}"#
        return ["prescriptions": prescriptions, "prescription_steps": steps].mapValues {
            withPseudonyms ? $0.replacing(marksColumn, with: "\(marksColumn), \(patient)") : $0
        }
    }

    /// The stored status is that of the last step. As in `Prescription.issue(_:at:)`, a waiting issue follows the clock.
    private static let prescriptions: String = """
        {
          "resourceType": "ViewDefinition",
          "name": "prescriptions",
          "status": "active",
          "description": "Each prescription, with the state and the pharmacy of its current issue.",
          "resource": "Task",
          "where": [{"path": "\(isPrescription)"}],
          "select": [
            {"column": [{"name": "prescription", "type": "string", "path": "groupIdentifier.value"}]},
            {
              "forEach": "iif(businessStatus.coding.code in ('0001' | '9001'), iif(now() > executionPeriod.end, '0004', iif(now() < executionPeriod.start, '9001', '0001')), businessStatus.coding.code)",
              "column": [\(stateColumns)]
            },
            {"column": [
              {"name": "pharmacy", "type": "string", "path": "(owner.identifier.value | \(nominated)).first()"},
              {"name": "holder", "type": "string", "path": "owner.identifier.value"},
              {"name": "nominated", "type": "string", "path": "\(nominated)"},
              {"name": "prescriber", "type": "string", "path": "requester.identifier.value"},
              {"name": "course", "type": "code", "path": "extension('urn:spine:eps:course').value"},
              {"name": "items", "type": "integer", "path": "extension('urn:spine:eps:item').count()"},
              {"name": "valid_from", "type": "dateTime", "path": "executionPeriod.start"},
              {"name": "valid_until", "type": "dateTime", "path": "executionPeriod.end"},
              {"name": "updated", "type": "instant", "path": "meta.lastUpdated"},
              \(marksColumn)
            ]}
          ]
        }
        """

    private static let steps: String = """
        {
          "resourceType": "ViewDefinition",
          "name": "prescription_steps",
          "status": "active",
          "description": "Each step of each prescription, with the state in which it left its issue.",
          "resource": "Task",
          "where": [{"path": "\(isPrescription)"}],
          "select": [
            {"column": [{"name": "prescription", "type": "string", "path": "groupIdentifier.value"}]},
            {
              "forEach": "output",
              "column": [
                {"name": "step", "type": "integer", "path": "%rowIndex + 1"},
                {"name": "kind", "type": "string", "path": "type.text"},
                {"name": "issue", "type": "integer", "path": "\(result)[0].toInteger()"},
                {"name": "organisation", "type": "string", "path": "\(result)[3]"},
                {"name": "time", "type": "instant", "path": "\(result)[4]"}
              ],
              "select": [{"forEach": "\(result)[1]", "column": [\(stateColumns)]}]
            },
            {"column": [\(marksColumn)]}
          ]
        }
        """

    private static let isPrescription: String =
        "id.startsWith('eps-') and code.coding.exists(system = 'urn:spine:eps' and code = 'prescription')"
    private static let nominated: String = "extension('urn:spine:eps:nominated').value"
    private static let result: String = "extension('urn:spine:eps:result').value.split(' ')"
    private static let marksColumn: String = """
        {"name": "marks", "type": "string", "path": "meta.tag.where(system = 'urn:spine:recovery').code.join(' ')"}
        """

    /// For an item that is the code of a status.
    private static var stateColumns: String {
        let name: String = LifeCycle.Status.allCases.reversed().reduce("{}") { others, status in
            "iif($this = '\(status.rawValue)', '\(status.display)', \(others))"
        }
        return """
            {"name": "state_code", "type": "code", "path": "$this"}, \
            {"name": "state", "type": "string", "path": "\(name)"}
            """
    }
}
