import ArgumentParser
import FHIRServer

/// The flags of the FHIR layer (docs/fhir.md). Give every member the same ones.
struct FHIROptions: ParsableArguments {
    enum Handling: String, CaseIterable, ExpressibleByArgument { case lenient, strict }

    @Option(
        help:
            "Reject invalid FHIR resources (strict), store them with a warning (warn), or do not check (off)."
    )
    var fhirValidation = ValidationMode.strict
    @Flag(
        help:
            "Reject FHIR references to resources that do not exist, and the deletion of a resource that is referred to."
    )
    var fhirReferentialIntegrity = false
    @Option(
        help:
            "For FHIR requests without Prefer: handling, report unknown parameters (lenient) or reject them (strict)."
    )
    var fhirHandling = Handling.lenient

    var settings: FHIRServerSettings {
        var settings = FHIRServerSettings()
        settings.validation = fhirValidation
        settings.checksReferences = fhirReferentialIntegrity
        settings.isStrictByDefault = fhirHandling == .strict
        return settings
    }
}

extension ValidationMode: ExpressibleByArgument {}
