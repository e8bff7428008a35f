"""Operations as text, for the command line, scenario files and the reference."""
