await Allergies.main()
